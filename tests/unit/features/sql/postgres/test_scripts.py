"""Texts of several statements: the purpose, the injection watch, and cursors across errors."""

import pytest

from dwd.features.sql.guard.watch import detect_injections
from dwd.features.sql.postgres.core.session import Session
from dwd.features.sql.postgres.core.settings import DEFAULTS, PURPOSE, SETTINGS
from tests.sql_corpus.attacks import attacks
from tests.support.fakes.postgres_client import execute, message, parse
from tests.support.features.postgres import Client


@pytest.mark.parametrize(
    "rest",
    [
        "set dwd.purpose = other",
        'commit; SET LOCAL "DWD.Purpose" TO other',
        "reset dwd.purpose",
        "reset all",
        "discard all",
    ],
)
@pytest.mark.parametrize("first", ["rows 0", "copy (rows 0) to stdout", "declare c cursor for rows 0"])
def test_purpose_cannot_change_behind_a_query(first: str, rest: str) -> None:
    client = Client()
    client.session = Session({**DEFAULTS, PURPOSE: "other"}, {})
    assert client("set dwd.purpose = care", f"{first}; {rest}").endswith("E(55P02) Z(I)")
    assert "D(care)" in client("show dwd.purpose")


def test_rollback_gives_no_other_purpose_to_a_query_of_the_same_text() -> None:
    client = Client()
    client("set dwd.purpose = other", "begin; set dwd.purpose = care")
    assert client("rows 0; rollback; rows 1") == "T C(SELECT 0) C(ROLLBACK) E(55P02) Z(I)"


def test_purpose_can_be_set_before_the_queries_and_cleared_behind_them() -> None:
    client = Client()
    client("set dwd.purpose = care; rows 0; rows 0; reset dwd.purpose; rows 0")
    assert [one.settings.get(PURPOSE) for one in client.statements] == ["care", "care", None]


def is_suspected(text: str) -> bool:
    """Tells whether the watch stops the text at its first query."""
    client = Client()
    client("begin", text)
    return bool(detect_injections(client.statements[0]))


@pytest.mark.parametrize(
    "text",
    [
        "from t where a = 1; set dwd.purpose to care",
        "from t where a = 1; set threads = 1",
        "from t where a = 1; select pg_sleep(5)",
        "from t where a = 1; select case when 4711=4711 then 1 end",
        "from t where a = 1; copy t to 'file'",
        "from t where a = 1; copy (from t) to 'file'; copy t to stdout",
        "copy (from t where a = 'x') to stdout --') to stdout",
        "declare c cursor for from t where a = 1 or 1=1; --",
    ],
)
def test_watch_notices_what_was_pasted_behind_a_value(text: str) -> None:
    assert is_suspected(text)


@pytest.mark.slow
def test_splitting_hides_no_attack_of_the_corpus() -> None:
    found = [one.statement for one in attacks() if ";" in one.statement.text and "\0" not in one.statement.text]
    assert len(found) > 500
    assert [one.text for one in found if not is_suspected(one.text) and detect_injections(one)] == []


def test_watch_accepts_the_commands_of_a_session_behind_a_value() -> None:
    commands = [f"set {name} = 1" for name, setting in SETTINGS.items() if setting.accepts and name != PURPOSE]
    commands += ["copy t to stdout", "copy (from t where b = 2) to stdout csv", "reset dwd.purpose", "commit -- done"]
    assert [command for command in commands if is_suspected(f"from t where a = 1; {command}")] == []


@pytest.mark.parametrize(
    ("text", "survives"),
    [
        ("{}; savepoint s; fail", True),
        ("savepoint r; {}; release r; savepoint s; fail", True),
        ("savepoint s; {}", False),
        ("{}; savepoint s; move all c", False),
    ],
)
def test_rollback_to_a_savepoint_keeps_the_earlier_cursors_that_have_not_failed(text: str, *, survives: bool) -> None:
    client = Client()
    client("begin", text.format("declare c cursor for rows 9 wide then fail"), "rollback to s")
    assert client("move c") == ("C(MOVE 1) Z(T)" if survives else "E(34000) Z(E)")
    client("rollback")
    assert not client.open


def test_cursor_keeps_the_settings_of_its_declaration_when_it_is_fetched_as_binary() -> None:
    client = Client()
    client("begin; set dwd.purpose = care; declare c cursor for rows 1", "reset all; set time zone 'Europe/Berlin'")
    client(parse("fetch c"), message(b"B", "", "", bytes(4), b"\0\1\0\1"), execute())
    assert (client.statements[-1].binary_columns, client.statements[-1].settings) == ((True,), {PURPOSE: "care"})
