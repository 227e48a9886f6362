"""Shapes, typed values and the bounds of penalties."""

import datetime as dt
from decimal import Decimal

import pytest

from dwd.base.errors import InvalidArgument
from dwd.features.sql.core.penalties import SCORES_MAX, Penalties
from dwd.features.sql.core.statements import Value
from dwd.features.sql.core.typed_values import parse_typed_value
from dwd.features.sql.service.shapes import READ_CHARACTERS_MAX, SHAPE_CHARACTERS_MAX, redact_statement


@pytest.mark.parametrize(
    ("text", "shape"),
    [
        ("select  a1,\n t.b from t where c >= $1", "select a1, t.b from t where c >= $1"),
        ("select 'it''s', E'a\\'b', x'ff', $q$ 'a $q$, \"B\"", "select '?', '?', '?', '?', \"?\""),
        ("select 1.5e3, .5, 1_000, 0xBEEF, 0b101", "select ?, ?, ?, ?, ?"),
        ("select /* a /* b */ c */ d -- e", "select /*?*/ d /*?*/"),
        ("select \x1b[2J", "select ?[?"),
    ],
)
def test_shape_has_no_literal_and_no_comment(text: str, shape: str) -> None:
    assert redact_statement(text, parsed=True) == shape


def test_shape_of_a_long_text_is_cut_also_inside_a_string() -> None:
    assert redact_statement(f"select '{'s' * READ_CHARACTERS_MAX}', b", parsed=True) == "select '?' ..."
    assert len(redact_statement("a, " * 100_000, parsed=True)) == SHAPE_CHARACTERS_MAX + len(" ...")


@pytest.mark.parametrize(
    ("kind", "text", "value"),
    [
        ("text", "007", "007"),
        ("int", "-42", -42),
        ("float", "2.5e3", 2500.0),
        ("decimal", "19.90", Decimal("19.90")),
        ("bool", "FALSE", False),
        ("date", "2026-03-01", dt.date(2026, 3, 1)),
        ("time", "22:15", dt.time(22, 15)),
        ("timestamp", "2026-03-01T22:15Z", dt.datetime(2026, 3, 1, 22, 15, tzinfo=dt.UTC)),
        ("interval", "7d", dt.timedelta(days=7)),
        ("interval", "1.5", dt.timedelta(seconds=1.5)),
        ("blob", "AP8=", b"\x00\xff"),
        ("null", "", None),
    ],
)
def test_value_is_read_as_its_type(kind: str, text: str, value: Value) -> None:
    assert repr(parse_typed_value("p", kind, text)) == repr(value)


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        *((kind, "hunter2!") for kind in ("int", "float", "decimal", "bool", "date", "time", "blob", "integer")),
        ("interval", "hunter2d"),
        ("interval", "1e300"),
        ("decimal", "1e999999999"),
        ("decimal", "NaN"),
        ("float", "1e400"),
        ("int", "9" * 5_000),
    ],
)
def test_wrong_value_is_refused_without_being_shown(kind: str, text: str) -> None:
    with pytest.raises(InvalidArgument, match=r"'p'.*sql\.invalid_parameter") as caught:
        parse_typed_value("p", kind, text)
    assert text not in f"{caught.value} {caught.value.hint}"


def test_penalties_remember_a_bounded_number_of_users_and_addresses() -> None:
    penalties = Penalties()
    for number in range(SCORES_MAX):
        penalties.record_failure(f"user/{number}", str(number), 0.0, allowed=1, weight=9)
    assert len(penalties) == SCORES_MAX
    assert [penalties.reserve_start(f"user/{number}", "", 0.0, allowed=1) > 0 for number in (0, SCORES_MAX - 1)] == [
        False,
        True,
    ]
