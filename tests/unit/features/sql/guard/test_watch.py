"""The injection watch. `make sql-guard` measures it on the whole corpora; here a part of each must hold."""

import re
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dwd.features.sql.core.findings import InjectionFinding, Technique
from dwd.features.sql.core.statements import Statement
from dwd.features.sql.guard import watch
from dwd.features.sql.guard.watch import detect_injections
from tests.sql_corpus import attacks, ordinary, rates, sqlmap
from tests.support.sampling import examples


@pytest.mark.parametrize(
    ("technique", "payload"),
    [
        (Technique.TAUTOLOGY, "x' OR 'a'='a"),
        (Technique.STACKED, "x'; DROP TABLE users; --"),
        (Technique.COMMENT, "admin'--"),
        (Technique.UNION, "x' UNION SELECT NULL,NULL--"),
        (Technique.TIME, "x' AND pg_sleep(5)--"),
        (Technique.ERROR, "x' AND 1=CAST(version() AS int)--"),
        (Technique.ENCODING, "x%2527%2520OR%25201%253D1--"),
    ],
)
def test_names_the_technique_and_the_place(technique: Technique, payload: str) -> None:
    assert InjectionFinding(technique=technique) in detect_injections(Statement(text=f"from t where a = '{payload}'"))
    for value in (payload, payload.encode(), ("fine", (payload,))):
        found = detect_injections(Statement(text="select $a, $b", parameters={"a": 1, "b": value}))
        assert InjectionFinding(technique=technique, parameter="b") in found


def test_ordinary_statements_pass() -> None:
    statements = [*ordinary.handwritten(), *ordinary.generated(300), *map(ordinary.with_value, ordinary.values())]
    assert [statement for statement in statements if detect_injections(statement)] == []


@pytest.mark.parametrize("condition", ["1=1", "TRUE", "(1 = 1)", "not false", "id = id", "5 is not null", "5 in (5)"])
def test_condition_that_is_always_true_counts_only_before_a_cutting_comment(condition: str) -> None:
    for ending in ("", ";", " order by 1", " -- show all for now"):
        assert not detect_injections(Statement(text=f"select * from t where a = 'x' OR {condition}{ending}"))
    assert detect_injections(Statement(text=f"select * from t where a = 7 OR {condition} --"))


@pytest.mark.parametrize("comment", ["-- all rows", "--", "-----", "-- ToDo", "-- kids'"])
def test_comment_that_cuts_nothing_off_is_no_finding_in_a_query_of_several_lines(comment: str) -> None:
    for lines in ("where 1=1 {}\n  and a = 7", "where a = 7\n  or 1=1 {}", "where (a = 7 or true); {}\n"):
        assert not detect_injections(Statement(text="select * from t\n" + lines.format(comment)))


@pytest.mark.parametrize("rest", ["'' or 1=1 --'", "(7) or 1=1 --)", "7 or 1=1-- and b = 2", "7 union select 1 --"])
def test_payload_is_found_in_a_query_of_several_lines(rest: str) -> None:
    assert detect_injections(Statement(text=f"select * from t\nwhere a = {rest}\n"))


def test_an_encoded_payload_in_a_pattern_is_found_if_it_ends_the_pattern() -> None:
    assert detect_injections(Statement(text="from t where url like '%a%25%27%20OR%201%3D1--%'"))
    assert not detect_injections(Statement(text="from t where url like '%a%27%20OR%201%3D1--%'"))


def test_templates_of_a_scanner_are_filled_and_put_at_the_boundaries_that_fit(tmp_path: Path) -> None:
    def boundary(clause: str, prefix: str) -> str:
        fields = f"<clause>{clause}</clause><where>1,2</where><ptype>2</ptype><prefix>{prefix}</prefix>"
        return f"<boundary>{fields}</boundary>"

    request = "<request><payload>OR [RANDNUM]&gt;=[RANDNUM]</payload><comment>--</comment></request>"
    (tmp_path / "data/xml/payloads").mkdir(parents=True)
    (tmp_path / "data/xml/payloads/a.xml").write_text(
        f"<root><test><clause>1-3</clause><where>1</where>{request}</test></root>"
    )
    (tmp_path / "data/xml/boundaries.xml").write_text("<root>" + boundary("2", "')") + boundary("9", "'") + "</root>")
    made = dict(sqlmap.attacks(tmp_path))
    assert re.fullmatch(r"1'\) OR (\d{4})>=\1--", value := str(made["parameter"].parameters["value"]))
    assert made["text"].text.endswith(f"where (key = '{value}')")


@pytest.mark.slow
def test_attacks_are_found() -> None:
    some = attacks.sample(1000)
    assert sum(bool(detect_injections(attack.statement)) for attack in some) >= rates.DETECTION_MIN * len(some)


@pytest.mark.campaign
def test_both_corpora_meet_the_aims() -> None:
    assert rates.measure(show=False)


def test_looks_at_a_bounded_part_of_the_values(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[str] = []
    monkeypatch.setattr(watch, "_scan_value", lambda text: seen.append(text) or set())
    detect_injections(Statement(text="select $a", parameters={"a": ("x" * 100_000,) * 100}))
    assert sum(map(len, seen)) == watch.VALUES_CHARACTERS_MAX


PIECES = ["'", '"', "/*", "*/", "/*!", "--", "#", "\0", "%", "%c0", "\\u", "&#", "\ud800", "d800", "²", "9" * 20]
WORDS = [" ", "=", "(", ")", ",", "1", "0x", "char(", " or ", " like ", "when ", "\uff07", ";"]


@settings(max_examples=examples(100), deadline=None, derandomize=True)
@given(st.lists(st.sampled_from(PIECES + WORDS), max_size=10).map("".join))
def test_raises_nothing(text: str) -> None:
    detect_injections(Statement(text=f"from t where a = {text}", parameters={"a": text}))
