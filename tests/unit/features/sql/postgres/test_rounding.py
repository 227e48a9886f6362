"""Quotients and averages agree with exact arithmetic to 14 digits, and values that are equal on paper tie."""

import math
import statistics
from collections.abc import Callable, Iterator
from decimal import Decimal
from fractions import Fraction
from itertools import product
from typing import Any

import duckdb
import pytest

from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.statements import Statement
from dwd.features.sql.guard.check import check
from dwd.features.sql.worker.database import POSTGRES_SETTINGS
from dwd.features.sql.worker.postgres.translation.translator import translate_query

Database = duckdb.DuckDBPyConnection
ROWS = "with x(id, p, q) as (values (1, 0.3, 0.1), (2, 3.0, 1.0)), y as (select id, p / q v from x) "
"""As DOUBLEs, the first quotient is less than the second."""
TIES = {
    "select id from x order by p / q desc, id limit 1": 1,
    "select id from (select id, p / q w from x order by w desc, 1 limit 1) z": 1,
    "select count(*) from x group by p / q having p / q * 2 = 6": 2,
    "select count(*) from y group by v having (select v) = 3": 2,
    "select count(*) from (select v from y group by 1) z": 1,
    "select count(*) from (select distinct * from y a, y b where a.v = b.v) z": 4,
    "select count(distinct v) from y": 1,
    "select count(*) from y a join y b using (v)": 4,
    "select count(*) from y where v in (select v from y where id = 1)": 2,
    "select count(*) from (select v from y union select v from y) z": 1,
    "select distinct rank() over (order by v) from y": 1,
    "select count(nullif(v, 3)) from y": 0,
    "select sum(floor(v) + v % 1 + div(v, 3)) from y": 8,
    "select distinct 'is ' || v from y": "is 3",
    "select * from (select min(v) from y) z": 3,
    "select * exclude (id) from y where id = 1": 3,
    "select y::text from y where id = 1": "(1,3)",
    "select min(b) from (select * from y) z(a, b)": 3,
    "pivot y on id in (1) using min(v)": 3,
    "select grouping(v) from y group by rollup (v) having v = 3": 0,
    "select w * 3 from (select 1 / 3.0 w order by w) z": 1,
    "select sum(w / 10.0) from (values (1), (2), (-3)) z(w)": 0,
    "select sum(1 / 10.0) from generate_series(1, 10000)": 1000,
    "select round((1.0005 / 1 - 1) * 100, 1)": Decimal("0.1"),
    "select 1700000000123453 / 1e6 = 1700000000.123453": True,
    "select epoch_us(to_timestamp(1700000000120001 / 1e6))": 1700000000120001,
    "select variance(1700000000000000000 + id) from x": 0.5,
    "select distinct stddev_pop(id - 1700000000123456789) over () from x": 0.5,
    "select stddev_pop(id * 200000000000000) from x": 1e14,
    "select 2 / 3.0": 0.66666666666667,
    "select 2e-30 / 3": 6.6666666666667e-31,
    "select max(w * 1) from (values (1e-30), (1.2345678901234567e-5)) z(w)": 1.2345678901234567e-5,
    "select 1.2345678901234567e30 > 1.2345678901234561e30": True,
    "select (-1.2345678901234567e30)::numeric": -1.2345678901234567e30,
    "select 1.2345678901234567e30::numeric(38, 2)": 12345678901234567 * 10**14,
    "select 1.2345678901234567e22::text": "12345678901234567000000",
    "select 1e22::text": "10000000000000000000000",
    "select concat(-1 / 8e6, ' ', -3e22 / 2, nullif(1 / 2.0, 0.5))": "-0.000000125 -15000000000000000000000",
    "select (1234567890123.45 / 1)::numeric(18, 2)": Decimal("1234567890123.45"),
    "select round(-1234567890123.45 / 1, 4)": Decimal("-1234567890123.45"),
    "select round(123456789012345 / 1.0, 2)": 123456789012345,
    "select round(1e22, 2)": 10**22,
    "select (v - 3)::numeric(20, 18) from y group by 1": 0,
    "select (p / q)::numeric(4, 2) from x group by p / q": 3,
    "select (p / q)::text from x group by p / q": "3",
}
TIMES = """with recursive t as (select 1700000000999900 + n micros from generate_series(0, 99) g(n)),
    u as (select micros / 1e6 s from t) """
SHIFTS = {
    "select count(distinct micros / 1e6) from t": 100,
    "select count(distinct micros::numeric / 1000 / 1000) from t": 100,
    "select count(distinct coalesce(-s, 0)) from u": 100,
    "select count(*) from (select micros / 1e6 from t group by micros / 1e6 order by 1) z": 100,
    "select count(*) from (select s from u union select s from u) z": 100,
    "select count(*) from u a join u b using (s)": 100,
    "select count(*) from u where s in (select max(s) from u)": 1,
    "select count(*) from (select s from u except select s * 1 from u) z": 0,
    "select count(*) from (select s * 1 from u except select * from u) z": 0,
    "select count(*) from u where s in (select s * 1 from u)": 100,
    "select count(*) from u where s * 1 in (select s from u)": 100,
    "select count(distinct micros) from (select micros, micros / 1e6 * 1 s from t) a join u using (s)": 100,
    "select count(*) from u where (1, s) in (select 1, s * 1 from u)": 100,
    "select count(*) from u where (s, 1) not in (select avg(s), 1 from u group by s)": 0,
    "select count(*) from u where (1, s) = (1, s * 1)": 100,
    "select count(*) from u where (1, s) in ((2, s), (1, s * 1))": 100,
    "select count(*) from u where (s, 1 / 3.0) in (select max(s), 1 / 3.0 from u)": 1,
    "select count(*) from u where s = any(array[s * 1])": 100,
    "select count(*) from u where s * 1 = any(array[s])": 100,
    "select count(*) from u where array[s] = array[s * 1]": 100,
    "select count(nullif(s, s * 1)) from u": 0,
    "select count(case s when s * 1 then 1 end) from u": 100,
    "select max(s) in (values (1700000000999999 / 1e6 * 1)) from u": True,
    "select count(*) from (select micros / 1e3 k from t group by k having micros / 1e3 < 0 union select 1 / 3.0) z": 1,
    "select count(*) from (select micros / 1e3, micros / 1e3 + 1 from t group by 1 intersect select 1 / 3.0, 2) z": 0,
    "select count(*) from (select max(micros) / 1e3 micros from t group by micros) z": 100,
    "select count(distinct k) from (select micros / 1000.0 / 1000 k from t group by micros / 1000.0) z": 100,
    "select count(*) from u where floor(s) = 1700000000": 100,
    "select count(*) from u where s > 1700000000.999997": 2,
    "select count(*) from u where s between 1700000000.999901 and 1700000000.999903": 3,
    "select * from u order by s desc limit 1": 1700000000.999999,
    "select max(micros) / 1000000.0 from t": 1700000000.999999,
    "select max(s)::text from u": "1700000000.999999",
    "select max(s)::numeric(16, 6) from u": Decimal("1700000000.999999"),
    "select trunc(max(s), 3) from u": Decimal("1700000000.999"),
    "select max(s) = avg(s) from u where s = 1700000000.999901": True,
    "select -12345678901234.5 / 10": -1234567890123.45,
    "select 1700000000123000000 / 1e9": 1700000000.123,
    "select 1.14::numeric(38, 19) / 100 = 0.0114": True,
    "select round(5::bigint / 1e9, 2)": 0,
    "select (1700000000123456380 / 1e3)::bigint": 1700000000123456,
    "select 1700000000123456789::bigint / 1.0 in (1700000000123456781, 5)": False,
    "select 1700000000999901123 / 1e3 = 1700000000.999901123 * 1000000": True,
    "select count(*) from t where (micros * 1000 + 123) / 1e3 = (micros * 1000 + 123)::numeric(38, 3) * 0.001": 100,
    "select (100000000000000000000000::numeric(38, 0) / 100)::text": "1000000000000000000000",
    "select round(25000000000000000000000000::numeric(38, 0) / 100, 2)": 25 * 10**22,
    "select concat(-(0::bigint / 100.0), ' ', to_json(-(0::bigint / 100.0)), ' ', -(5::bigint / 100.0))": "0 0 -0.05",
    "select count(*) from (select -s, -s + 1 from u group by -s) z": 100,
    "select count(*) from u where -s = -s * 1": 100,
    "select null::bigint / 1e6": None,
    ", r(n, v) as (select 1, 3::bigint / 10.0 union all select 2, v from r where n = 1) select max(v) from r": 0.3,
}
FORMULAS: dict[str, Callable[[Fraction, Fraction], Fraction]] = {
    "a / 60.0 * b": lambda a, b: a / 60 * b,
    "b / a * a": lambda _, b: b,
    "b * (1 - a / 100.0)": lambda a, b: b * (1 - a / 100),
    "0.7 * (a / 3.0) + 0.3 * (b / 6)": lambda a, b: a * 7 / 30 + b / 20,
    "(b / 8 - 1) * a": lambda a, b: (b / 8 - 1) * a,
}


@pytest.fixture(scope="module")
def database() -> Iterator[Database]:
    with duckdb.connect(config={"threads": 1}) as connection:
        yield connection.execute(POSTGRES_SETTINGS)


def run(database: Database, text: str) -> list[tuple[Any, ...]]:
    checked, _ = translate_query(database, check(Statement(text=text), Catalogue()), int)
    return database.execute(checked.text).fetchall()


@pytest.mark.parametrize("query", TIES)
def test_answer_is_that_of_exact_arithmetic(database: Database, query: str) -> None:
    assert run(database, ROWS + query) == [(TIES[query],)]


@pytest.mark.parametrize("query", SHIFTS)
def test_division_by_a_power_of_ten_keeps_all_digits(database: Database, query: str) -> None:
    assert run(database, TIMES + query) == [(SHIFTS[query],)]


@pytest.mark.slow
@pytest.mark.parametrize("formula", FORMULAS)
def test_formula_is_printed_rounded_and_ranked_like_its_fraction(database: Database, formula: str) -> None:
    operands = "select a, c * 0.07 b from generate_series(1, 100) s(a), generate_series(1, 200) t(c)"
    uses = "v, round(v, 2), floor(v), dense_rank() over (order by v)"
    rows = run(database, f"select {uses} from (select a, b, {formula} v from ({operands}) x) y order by a, b")
    fractions = [FORMULAS[formula](Fraction(a), Fraction(7 * c, 100)) for a, c in product(range(1, 101), range(1, 201))]
    ranks = {exact: rank for rank, exact in enumerate(sorted(set(fractions)), 1)}
    for row, exact in zip(rows, fractions, strict=True):
        cents = Decimal(math.floor(abs(exact) * 100 + Fraction(1, 2))).copy_sign(exact.numerator)
        assert row == (float(f"{float(exact):.14g}"), cents / 100, math.floor(exact), ranks[exact])


def test_variance_keeps_its_digits_when_values_are_close(database: Database) -> None:
    values = ["1000000000.01", "1000000000.02", "1000000000.07"]
    exact = statistics.variance(map(Fraction, values))
    rows = run(database, f"select variance(v) from (values ({'), ('.join(values)})) x(v)")
    assert rows == [(float(f"{float(exact):.14g}"),)]
