"""What excuses a finding. `make analyse` itself proves on every run that its tools find the cases."""

import pytest

from tools.analyse import CASES, HARMLESS, Finding, against_cases, is_excused_for_ruff, unexcused


def test_case_fails_when_it_is_missed_or_found_unmarked() -> None:
    found = [Finding(CASES, 1, "eval", ""), Finding(CASES, 2, "eval", ""), Finding("a.py", 1, "eval", "")]
    left = against_cases(found, "eval(x)  # finds: eval B307\nrule.eval(x)")
    assert [one[:3] for one in left] == [(CASES, 2, "eval"), ("a.py", 1, "eval"), (CASES, 1, "B307")]


@pytest.mark.parametrize(
    ("name", "line", "excused"),
    [
        ("dwd/a.py", "run(x)  # noqa: ASYNC220, S603 - why", True),
        ("dwd/a.py", "run(x)  # noqa: S608", False),
        ("dwd/a.py", 'run("S603")', False),
        ("dwctl/dev/a.py", "run(x)", True),
    ],
)
def test_bandit_takes_only_the_excuse_of_the_same_rule(name: str, line: str, excused: bool) -> None:
    assert is_excused_for_ruff("B603", name, [line], {"dwctl/**": ["S603"]}) is excused


def test_secret_is_excused_only_in_its_file_and_with_a_reason() -> None:
    found = [Finding(name, 1, "secret", "Private Key, 12ab") for name in ("a.pem", "b.pem", "c.pem")]
    left = unexcused(found, ["# note", "a.pem 12ab made up", "c.pem 12ab", "d.pem * gone", ""])
    assert [one[:2] for one in left] == [(HARMLESS, 3), (HARMLESS, 4), ("b.pem", 1), ("c.pem", 1)]
