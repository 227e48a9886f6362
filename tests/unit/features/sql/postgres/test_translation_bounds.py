"""The translation binds only what the guard has checked, and its work grows linearly with the query."""

from collections.abc import Callable
from unittest.mock import Mock

import duckdb
import pytest

from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.statements import Statement
from dwd.features.sql.guard.check import check
from dwd.features.sql.worker.postgres.translation.translator import translate_query


def texts_for(query: str) -> list[str]:
    """Returns the texts that DuckDB binds for their types, and then the one that would run."""
    with duckdb.connect(config={"threads": 1}) as connection:
        spy = Mock(wraps=connection)
        checked, _ = translate_query(spy, check(Statement(text=query), Catalogue()), int)
    return [*(one.args[0] for one in spy.sql.call_args_list), checked.text]


def wide(count: int) -> str:
    outer, inner = (", ".join(form.format(at) for at in range(count)) for form in ("c{} / 2", "1 c{}"))
    return f"select {outer} from (select {inner})"


def chained(count: int) -> str:
    steps = ", ".join(f"c{at + 1} as (select i / 2 i from c{at})" for at in range(count))
    return f"with c0 as (select 1 i), {steps} from c{count}"


def test_name_of_a_with_query_is_never_bound_outside_it() -> None:
    query = "with duckdb_views as (select 1 a) select abs((select view_oid from duckdb_views)) / 2"
    assert [text for text in texts_for(query) if "duckdb_views" in text and "WITH" not in text] == []


@pytest.mark.slow
@pytest.mark.parametrize("query", [wide, chained])
def test_bound_text_grows_linearly(query: Callable[[int], str]) -> None:
    small, large = (sum(map(len, texts_for(query(count)))) for count in (8, 32))
    assert large < 5 * small


@pytest.mark.slow
@pytest.mark.parametrize(
    "form",
    [
        "((X, 1) < ('a', 1))::text",
        "format('%1$s%1$s', X)",
        "(regexp_match(X, '(a)(b)'))[1]",
        "to_json((X, now()))",
        "abs((X)::float8 * 2)",
        "((X)::json ->> 'a')",
        "(X)::jsonb::text",
        "floor((X)::int / 2.0)",
        "((X)::int / 2.0 * 3 > 1)",
        "(select sum((X)::int / 2.0 * 3))",
        "nullif((X)::int / 2.0 * 3, 1)",
        pytest.param("((X)::int / 2.0 * 3 > 1 / 3.0 * 2)", marks=pytest.mark.slow),
    ],
)
def test_nested_rules_grow_linearly(form: str) -> None:
    sizes = []
    for depth in (3, 6):
        expression = "random()::text"
        for _ in range(depth):
            expression = form.replace("X", expression)
        sizes.append(len(texts_for(f"select {expression}")[-1]))
    assert sizes[1] < 3 * sizes[0]
