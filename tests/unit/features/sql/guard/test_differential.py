"""A query gives the same columns, types and rows through the guard as in plain DuckDB."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

import duckdb
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dwd.base.errors import DwError
from dwd.features.sql.core.catalogue import Catalogue, View
from dwd.features.sql.core.statements import Statement, Value
from dwd.features.sql.guard.check import check
from dwd.features.sql.guard.checked import Vocabulary
from tests.sql_corpus import ordinary
from tests.support.sampling import by_form, examples

NAMES = (*ordinary.TABLES, "lines")
CATALOGUE = Catalogue(views=tuple(View(name=name, pattern="", format="") for name in NAMES))
DIALECT = Vocabulary(qualifiers=frozenset({("public",)}))
SOURCE = re.compile(rf"(?i)\b(from) ({'|'.join(NAMES)})\b(?! where region = '')")  # one value is a query
PIECES = ["'", "''", '"', "`", "$$", "$a$", "e'", "\\", "/*", "*/", "--", "\n", "\r", "\u2028", ";"]


@pytest.fixture(scope="module")
def shop() -> Iterator[duckdb.DuckDBPyConnection]:
    with duckdb.connect(config={"threads": 1}) as connection:
        connection.execute(ordinary.SHOP)
        yield connection


def result(shop: duckdb.DuckDBPyConnection, text: str, values: Mapping[str, Value]) -> object:
    table = shop.sql(text, params=dict(values)).to_arrow_table()
    return table.schema, sorted(map(repr, zip(*(column.to_pylist() for column in table.columns), strict=True)))


def guarded(shop: duckdb.DuckDBPyConnection, statement: Statement) -> object:
    checked = check(statement, CATALOGUE, DIALECT)
    for read in checked.reads:
        shop.table(read.patterns[0]).create_view(read.name)
    return result(shop, checked.text, checked.values)


def compare(shop: duckdb.DuckDBPyConnection, statements: Iterable[Statement], *rewritings: str) -> None:
    for statement in statements:
        expected = result(shop, statement.text, statement.parameters)
        assert guarded(shop, statement) == expected, statement.text
        for rewriting in rewritings:
            text = SOURCE.sub(rewriting, statement.text)
            assert guarded(shop, replace(statement, text=text)) == expected, text


@pytest.mark.slow
def test_handwritten_queries_mean_the_same(shop: duckdb.DuckDBPyConnection) -> None:
    compare(shop, ordinary.handwritten())


@pytest.mark.slow
@pytest.mark.parametrize("count", [15, pytest.param(1000, marks=pytest.mark.campaign)])
def test_generated_queries_mean_the_same_also_with_edits(shop: duckdb.DuckDBPyConnection, count: int) -> None:
    count = by_form(short=min(count, 100), long=count)
    compare(shop, ordinary.generated(count), r"\1 read('\2')", r"\1 public.\2")


def test_show_and_pragmas_answer_as_duckdb_does(shop: duckdb.DuckDBPyConnection) -> None:
    compare(shop, [Statement(text=text) for text in ("pragma version", "PRAGMA table_info('orders');")])
    for text in ("show tables", "pragma show_tables"):
        checked = check(Statement(text=text), CATALOGUE)
        assert shop.execute(checked.text, checked.values).fetchall() == [(name,) for name in sorted(NAMES)]


def test_spaces_of_unicode_part_tokens_and_stay_in_strings(shop: duckdb.DuckDBPyConnection) -> None:
    checked = check(Statement(text="select /* it's */ 'a\u00a0b', $p\u3000as\u200bx", parameters={"p": 1}), CATALOGUE)
    assert shop.execute(checked.text, checked.values).fetchall() == [("a\u00a0b", 1)]
    with pytest.raises(DwError, match="Unicode space"):
        check(Statement(text="select e'\\'', 'a\u00a0b', 1"), CATALOGUE)


@settings(max_examples=examples(150), deadline=None, derandomize=True)
@given(st.lists(st.sampled_from([*PIECES, " ", "1", "+2", ",", "a", "select 3", " from duckdb_logs"]), max_size=8))
def test_odd_quotes_and_comments_are_refused_or_mean_the_same(
    shop: duckdb.DuckDBPyConnection, pieces: list[str]
) -> None:
    text = "select 1" + "".join(pieces)
    try:
        checked = check(Statement(text=text), CATALOGUE)
    except DwError:
        return

    def parsed(text: str) -> object:
        return shop.execute("SELECT json_deserialize_sql(json_serialize_sql(?::VARCHAR))", [text]).fetchall()

    assert parsed(checked.text) == parsed(text)
