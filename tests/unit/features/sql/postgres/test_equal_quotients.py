"""Values that are equal on paper sort and match as in PostgreSQL, or the query fails."""

from __future__ import annotations

import pytest

from dwd.base.errors import DwError
from tests.fakes.sql_worker import Sql
from tests.unit.features.sql.postgres.test_translation import ask

pytestmark = pytest.mark.slow

ROWS = "with x(id, p, q, r) as (values (1, 1.0, 3, 2), (2, {}), (3, 1.0, 7, 1)), y as (select id, p / q * r v from x) "
SAME_TERMS, OTHER_TERMS = "2.0, 6, 2", "2.0, 3, 1"
"""PostgreSQL computes the second row as 0.66666666666666666666, like the first, or as 0.66666666666666666667."""
TIES = {
    "select id from x order by p / q * r desc, id limit 1": [[1]],
    "select count(*) from x group by p / q * r order by 1": [[1], [2]],
    "select id from (select * from y) z order by v desc, id": [[1], [2], [3]],
    "select count(*) from y where v = (select max(v) from y)": [[2]],
    "select count(*) from y a join y b using (v)": [[5]],
    "select count(*) from y where v in (select v from y where id = 1)": [[2]],
    "select count(*) from (select v from y union select v from y) z": [[2]],
    "select (select count(*) from y b where b.v <= y.v) from y where id = 1": [[3]],
    "select v = lag(v) over (order by id) from y order by id": [[None], [True], [False]],
    "select nullif(a.v, b.v) from y a, y b where (a.id, b.id) = (1, 2)": [[None]],
    "select (a.v, 1) < (b.v, 0) from y a, y b where (a.id, b.id) = (1, 2)": [[False]],
}


@pytest.mark.parametrize("query", TIES)
def test_equal_formulas_tie_only_if_their_terms_are_equal(sql: Sql, query: str) -> None:
    assert ask(sql, ROWS.format(SAME_TERMS) + query).rows == TIES[query]
    with pytest.raises(DwError, match="beyond the 15th"):
        ask(sql, ROWS.format(OTHER_TERMS) + query)


@pytest.mark.parametrize(
    ("rows", "order"),
    [
        ("(1, 3.98, 3), (2, 7.96, 6), (3, 3.98, 3)", [1, 3, 2]),
        ("(1, 3.97, 3), (2, 7.94, 6), (3, 3.97, 3)", [2, 1, 3]),
        ("(1, 3.99, 3), (2, 7.98, 6), (3, 3.99, 3)", [1, 2, 3]),
    ],
)
def test_equal_quotients_have_the_order_of_postgresql(sql: Sql, rows: str, order: list[int]) -> None:
    assert ask(sql, f"select id from (values {rows}) x(id, p, q) order by p / q, id").rows == [[one] for one in order]


def test_star_does_not_show_a_hidden_column(sql: Sql) -> None:
    head = ask(sql, "with y as (select id, n / 7 v from t) select * from y a, y b order by a.v * 3").head
    assert [one.name for one in head.columns] == ["id", "v", "id", "v"]


def test_average_equals_its_decimal(sql: Sql) -> None:
    groups = "generate_series(1, 30) a, generate_series(1, 12) b, generate_series(1, b) c group by a, b"
    query = f"select 1 from {groups} having avg(1 + a * 0.1 * (c % 3 = 0)::int) in (1.1, 1.2, 1.3, 1.4, 1.6, 1.7)"
    assert len(ask(sql, query).rows) == 48


@pytest.mark.parametrize(
    ("expression", "text"),
    [
        ("round(20062539.00 / 1.083457, 2)", "18517152.96"),
        ("trunc(200019574.00 / 1.083457, 2)", "184612378.70"),
        ("(9000115.00 / 1.19)::numeric(20, 6)", "7563121.848739"),
        ("1700000000123456789 - floor(1700000000123456789 / 1e9) * 1e9", "123456789"),
        ("floor(4999999999999999999 / 5e18)", "0"),
    ],
)
def test_quotient_is_rounded_only_once(sql: Sql, expression: str, text: str) -> None:
    assert ask(sql, f"select ({expression})::text").rows == [[text]]


LARGE = "with x(id, p, q) as (values (1, 999999999.0, 1000000000), (2, {})), y as (select p / q v from x) "


@pytest.mark.parametrize(
    ("query", "rows"),
    [
        ("select id from x order by p / q, id", [[1], [2]]),
        ("select count(*) from (select distinct * from y) z", [[1]]),
        ("select min(v) = max(v) from y", [[True]]),
        ("select try(p / q > 1 / q) from x order by p / q", [[True], [True]]),
        ("select count(*) from y a, y b where a.v - b.v = 0", [[4]]),
    ],
)
def test_quotients_of_large_operands_tie_only_if_they_are_equal(sql: Sql, query: str, rows: list[list[int]]) -> None:
    assert ask(sql, LARGE.format("1999999998.0, 2000000000") + query).rows == rows
    with pytest.raises(DwError, match="beyond the 15th"):
        ask(sql, LARGE.format("999999998.0, 999999999") + query)


def test_query_does_not_start_again_after_it_has_sent_rows(sql: Sql) -> None:
    rows = "select g, 3.0 + (g > 300000)::int * 1e15 q from generate_series(1, 300001) g"
    with pytest.raises(DwError, match="compared numeric quotients have too many digits"):
        ask(sql, f"select g from ({rows}) x where g / q > 1 / q")


@pytest.mark.parametrize(
    "expression",
    [
        "3.98 / 3 - 7.96 / 6 = 0",
        "1 / 3.0 + 0.00000000000000000001 > 1 / 3.0",
        "1e40 + 1 = 1e40",
        "1e22::text",
        "1e-17::text",
        "coalesce(null / 3.0, 1700000000000000001) = 1700000000000000000",
        "count(*) from (select 1 / 3.0 union select 1700000000000000001 union select 1700000000000000002) x",
    ],
)
def test_small_differences_are_not_ignored(sql: Sql, expression: str) -> None:
    with pytest.raises(DwError, match="numeric quotient"):
        ask(sql, f"select {expression}")


@pytest.mark.parametrize("item", ["count(distinct n / 1e9)", "variance(n)", "min(n) < avg(n)", "max(n) - avg(n)"])
def test_digits_that_a_double_lacks_are_not_ignored(sql: Sql, item: str) -> None:
    with pytest.raises(DwError, match="digits"):
        ask(sql, f"select {item} from (values (1700000000000000001), (1700000000000000006)) x(n)")
