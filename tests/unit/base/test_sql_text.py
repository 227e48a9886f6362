"""A quoted name is one name to SQLite and to DuckDB, whatever it holds."""

import sqlite3
from contextlib import closing

import duckdb
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from dwd.base.errors import InvalidArgument
from dwd.base.sql_text import IDENTIFIER_CHARACTERS_MAX, placeholders, quote_identifier
from tests.support.sampling import examples

NAMES = st.text(
    st.sampled_from("\"'`\\;-/*?$:[]. a\u00a0\u201c\uff02") | st.characters(codec="utf-8", min_codepoint=128),
    min_size=1,
    max_size=12,
)


@pytest.mark.parametrize("engine", [sqlite3, duckdb], ids=["sqlite", "duckdb"])
@pytest.mark.sampled
def test_a_quoted_name_comes_back_as_one_column(engine):
    with closing(engine.connect(":memory:")) as db:

        @settings(max_examples=examples(100), deadline=None, derandomize=True)
        @given(NAMES)
        @example('a", 2 AS "b')
        @example('a"; DROP TABLE t; --')
        @example('a\\", 2 --')
        @example("x" * IDENTIFIER_CHARACTERS_MAX)
        def check(name):
            answer = db.execute(f"SELECT {placeholders(1)} AS {quote_identifier(name)}", [7])
            assert ([column[0] for column in answer.description], answer.fetchall()) == ([name], [(7,)])

        check()


@pytest.mark.parametrize(
    "name", ["", "a\0b", "a\nb", "a\x7f", "a\ud800", "x" * (IDENTIFIER_CHARACTERS_MAX + 1)], ids=ascii
)
def test_a_name_is_refused_when_it_is_empty_or_long_or_holds_controls(name):
    with pytest.raises(InvalidArgument, match=r"sql\.invalid_name"):
        quote_identifier(name)


def test_placeholders_are_as_many_as_asked_for():
    assert [placeholders(count) for count in (0, 1, 3)] == ["", "?", "?, ?, ?"]
