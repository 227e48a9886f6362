"""ADBC and polars, which read results through binary COPY."""

import datetime as dt

import polars as pl
import pytest
from adbc_driver_postgresql import dbapi


@pytest.mark.parametrize("engine", ["connectorx", "adbc"])
def test_polars_reads_each_type_and_any_number_of_rows(uri: str, engine: str) -> None:
    def read(text: str) -> pl.DataFrame:
        return pl.read_database_uri(text, uri, engine=engine)

    text = "select *, true as t, null::int as n, array[1, 2] as a, '2026-01-02 03:00Z'::timestamptz as z from sales"
    moment = dt.datetime(2026, 1, 2, 3, tzinfo=dt.UTC)
    assert read(text).row(0) == (1, "tea", 1.5, dt.date(2026, 1, 1), True, None, [1, 2], moment)
    assert read("select * from sales where id > 9").shape == (0, 4)
    assert read("select * from range(50000)").to_series().to_list() == list(range(50_000))
    assert read("select * from objects")["key"].to_list() == ["sales.csv"]


def test_polars_reads_in_partitions(uri: str) -> None:
    assert sorted(pl.read_database_uri("select * from sales", uri, partition_on="id", partition_num=2)["id"]) == [
        1,
        2,
        3,
    ]


def test_adbc_binds_parameters_and_browses(uri: str) -> None:
    with dbapi.connect(uri) as connection, connection.cursor() as cursor:
        cursor.execute("select item from sales where id = $1", (2,))
        assert cursor.fetchall() == [("jam",)]
        assert connection.adbc_get_table_schema("sales").names == ["id", "item", "price", "day"]
        (database,) = connection.adbc_get_objects(table_name_filter="sales").read_all().to_pylist()
        (table,) = database["catalog_db_schemas"][0]["db_schema_tables"]
        assert (table["table_type"], len(table["table_columns"])) == ("view", 4)
