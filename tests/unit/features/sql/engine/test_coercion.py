"""A parameter keeps its value, whatever type its context has."""

from decimal import Decimal

import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.statements import Dialect, Value
from tests.support.fakes.sql_worker import Sql

ROW = "(select 3 qty, 2.50 price, date '2024-01-01' d, timestamp '2024-01-01 10:00' ts, '2.50' word)"
TRUE: dict[str, Value] = {
    "qty > ?": "2.5",
    "qty not in (1, ?)": "2.9",
    "qty not between 0 and ?": "26e-1",
    "? not in (select qty)": "2.5",
    "coalesce(nullif(qty, 3), ?) < 3": "2.5",
    "case qty when ? then false else true end": "3.1",
    "not list_contains([qty], ?)": "3.1",
    "(qty, 1) <> (?, 1)": "3.1",
    "list_filter([qty], lambda x: x > ?) = [3]": "2.5",
    "(select max(v) < 3 from (values (1), (?)) t(v))": "2.5",
    "price < ?": "2.501",
    "word = ?": "2.50",
    "?::int = 3": "2.5",
    "d < ?": "2024-01-01 00:00:01",
    "ts = ?": "2024-01-01T12:00:00+02:00",
    "ts::timestamp_s < ?": "2024-01-01 10:00:00.2",
}


@pytest.mark.slow
def test_text_is_compared_with_all_of_its_digits(sql: Sql) -> None:
    values = {str(number): value for number, value in enumerate(TRUE.values(), 1)}
    (row,) = sql.run(f"select {', '.join(TRUE)} from {ROW}", values).rows
    assert [text for text, holds in zip(TRUE, row, strict=True) if not holds] == []


@pytest.mark.parametrize(
    ("clause", "value", "dialect"),
    [
        ("limit $1", 1.5, Dialect.DUCKDB),
        ("where qty > $1 or word = $1", "2.5", Dialect.DUCKDB),
        ("where [qty] = $1", "[3.1]", Dialect.DUCKDB),
        ("order by coalesce(qty::decimal(38), $1)", Decimal("2.5"), Dialect.DUCKDB),
        ("where qty > $1", "2.5", Dialect.POSTGRES),
    ],
)
def test_parameter_is_refused_when_it_would_be_changed(sql: Sql, clause: str, value: Value, dialect: Dialect) -> None:
    with pytest.raises(DwError, match=r"without changing its value|not a valid integer"):
        sql.run(f"from {ROW} {clause}", {"1": value}, dialect=dialect)


def test_postgresql_port_reads_the_date_of_a_timestamp_beside_a_date(sql: Sql) -> None:
    values: dict[str, Value] = {"1": "2024-01-01T00:30:00.000+01:00", "2": "2024-01-01 10:00:00.2"}
    text = f"select d = $1, ts::timestamp_s < $2 from {ROW}"
    assert sql.run(text, values, dialect=Dialect.POSTGRES).rows == [[True, True]]
