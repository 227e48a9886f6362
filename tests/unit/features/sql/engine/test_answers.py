"""What real workers answer: modes, encodings at their edges, and errors."""

import csv
import datetime as dt
import io
import json
from decimal import Decimal

import pyarrow as pa
import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.answers import Batch, Column
from dwd.features.sql.core.statements import Encoding, Mode, Value
from tests.support.fakes.sql_worker import Sql

JSON_EDGES = {
    "170141183460469231731687303715884105727::hugeint": 2**127 - 1,
    "340282366920938463463374607431768211455::uhugeint": 2**128 - 1,
    "'-0.12345678901234567890123456789012345678'::decimal(38,38)": Decimal("-0.12345678901234567890123456789012345678"),
    "'nan'::double": "NaN",
    "['-inf'::float, 0.1::float]": ["-Infinity", Decimal("0.1")],
    "{'NaN': 'inf'::double, 'b': 'a \"NaN'}": {"NaN": "Infinity", "b": 'a "NaN'},
    "'infinity'::timestamp": "infinity",
    "'0044-03-15 (BC)'::date": "0044-03-15 (BC)",
    "'2020-01-01 00:00:00.123456789'::timestamp_ns": "2020-01-01 00:00:00.123456789",
    "'2020-01-01 01:00:00+01'::timestamptz": "2020-01-01 00:00:00+00",
    "interval '1 month 2 days 3 seconds'": "1 month 2 days 00:00:03",
    "'\\x00a\\xFF'::blob": "\\x00a\\xFF",
    "'6ba7b810-9dad-11d1-80b4-00c04fd430c8'::uuid": "6ba7b810-9dad-11d1-80b4-00c04fd430c8",
    "map {1: [null, 2]}": {"1": [None, 2]},
    "'[12345678901234567890123.10, nan]'::json": "[12345678901234567890123.10, nan]",
    "[('[nan]'::json, 1)]": [["[nan]", 1]],
    "null": None,
    "null::varchar": None,
}
TEXTS = ["", "null", "NaN", 'a"b', "a,b", "\\", '\\"', "é😀", "".join(map(chr, range(1, 128)))]


def refuse(constant: str) -> None:
    raise AssertionError(f"{constant} is not JSON")


@pytest.mark.slow
def test_json_is_exact_and_valid_when_values_are_at_their_edges(sql: Sql) -> None:
    line = sql.run("select " + ", ".join(JSON_EDGES)).data
    assert json.loads(line, parse_float=Decimal, parse_constant=refuse) == list(JSON_EDGES.values())


def test_texts_come_back_unchanged_in_json_and_csv(sql: Sql) -> None:
    query, values = 'select unnest($texts) as "a,b", 1 as "a,b"', {"texts": tuple(TEXTS)}
    assert sql.run(query, values).rows == [[text, 1] for text in TEXTS]
    written = sql.run(query, values, encoding=Encoding.CSV).data.decode()
    assert list(csv.reader(io.StringIO(written, newline=""))) == [["a,b", "a,b"], *([text, "1"] for text in TEXTS)]


def test_csv_tells_null_from_an_empty_text(sql: Sql) -> None:
    assert sql.run("select null a, '' b, 1.50 c", encoding=Encoding.CSV).data == b'a,b,c\r\n,"",1.50\r\n'


def test_names_and_types_are_written_when_there_is_no_row(sql: Sql) -> None:
    query = "select 1 as a where false"
    assert sql.run(query, encoding=Encoding.CSV).data == b"a\r\n"
    assert pa.ipc.open_stream(sql.run(query, encoding=Encoding.ARROW).data).schema == pa.schema([("a", pa.int32())])


def test_arrow_is_one_stream_in_the_order_that_was_asked_for(sql: Sql) -> None:
    query = "select range a, range::hugeint a, {'t': '01:00:00+02'::timetz} b from range(5000) order by 1 desc"
    table = pa.ipc.open_stream(sql.run(query, encoding=Encoding.ARROW).data).read_all()
    assert table.column_names == ["a", "a", "b"]
    assert table.column(0).to_pylist() == table.column(1).to_pylist() == list(range(4999, -1, -1))
    assert table.column(2)[0].as_py() == {"t": "01:00:00+02"}


@pytest.mark.parametrize("value", ["[340282366920938463463374607431768211455::uhugeint]", "to_hours(1000000000)"])
def test_arrow_refuses_a_value_that_it_would_wrap_round(sql: Sql, value: str) -> None:
    with pytest.raises(DwError) as refused:
        sql.run(f"select {value}", encoding=Encoding.ARROW)
    assert str(refused.value.fields["sqlstate"]).startswith("22")


def test_batches_are_small_and_hold_whole_rows_when_rows_are_wide(sql: Sql) -> None:
    result = sql.run("select range, repeat('x', 100000) from range(40)")
    batches = [part for part in result.parts if isinstance(part, Batch)]
    assert [batch.data.count(b"\n") for batch in batches] == [batch.rows for batch in batches]
    assert max(len(batch.data) for batch in batches) < 1_100_000
    assert ([row[0] for row in result.rows], result.summary.rows) == (list(range(40)), 40)


def test_parameters_of_every_type_arrive(sql: Sql) -> None:
    moment = dt.datetime(2020, 1, 1, 2, tzinfo=dt.timezone(dt.timedelta(hours=2)))
    values = (2**100, Decimal("1.10"), b"a", dt.date(2020, 1, 2), moment, dt.timedelta(days=1), (1, None))
    rows = sql.run("select ?, ?, ?, ?, ?, ?, ?", {str(n): value for n, value in enumerate(values, 1)}).rows
    assert rows == [[2**100, Decimal("1.10"), "a", "2020-01-02", "2020-01-01 00:00:00+00", "1 day", [1, None]]]


@pytest.mark.parametrize("mode", [Mode.DESCRIBE, Mode.EXPLAIN])
def test_nothing_runs_when_only_the_columns_or_the_plan_are_asked_for(sql: Sql, mode: Mode) -> None:
    result = sql.run("select (range || 'x')::int as n from range(10)", mode=mode)
    assert (result.head.columns, result.data) == ((Column(name="n", type="INTEGER"),), b"")
    assert ("Range" in result.summary.plan) == (mode is Mode.EXPLAIN)


def test_analyze_gives_the_plan_with_times_instead_of_rows(sql: Sql) -> None:
    result = sql.run("select * from range(7)", mode=Mode.ANALYZE)
    assert result.data == b""
    assert "Total Time" in result.summary.plan


@pytest.mark.parametrize(
    ("query", "code"),
    [
        ("select nope", "sql.no_such_column"),
        ("select abs('a', 'b')", "sql.no_such_function"),
        ("select 'a'::int", "sql.conversion"),
        ("select 2147483647 + 1", "sql.out_of_range"),
        ("select (case when range < 900000 then '1' else 'x' end)::int from range(1000000)", "sql.conversion"),
        ("select repeat('x', 10000000000)", "sql.out_of_range"),
    ],
)
def test_errors_of_duckdb_are_typed_and_show_no_internals(sql: Sql, query: str, code: str) -> None:
    with pytest.raises(DwError) as failed:
        sql.run(query)
    assert failed.value.code == code
    assert not [word for word in ("LINE", "exception_", "unnamed_relation", "Error:") if word in failed.value.message]


def test_a_regex_bomb_is_answered(sql: Sql) -> None:
    assert sql.run("select regexp_matches(repeat('a', 100000) || '!', '^(a+)+$')").rows == [[False]]


def test_two_queries_draw_different_random_values_though_both_are_forks(sql: Sql) -> None:
    first, second = (sql.run("select random(), uuid()").rows[0] for _ in range(2))
    assert first[0] != second[0]
    assert first[1] != second[1]


@pytest.mark.campaign
@pytest.mark.parametrize("encoding", [Encoding.JSON, Encoding.CSV, Encoding.ARROW])
def test_a_value_of_100_megabytes_arrives_whole(sql: Sql, encoding: Encoding) -> None:
    assert b"x" * 100_000_000 in sql.run("select repeat('x', 100000000) as a", encoding=encoding).data


@pytest.mark.parametrize(
    "value",
    [Decimal("1e400"), Decimal("9" * 39), (Decimal("1e30"), Decimal("1e-30")), ((2**60 + 1, None, 0.5),)],
    ids=range(4),
)
def test_a_parameter_is_refused_when_duckdb_would_round_it(sql: Sql, value: Value) -> None:
    with pytest.raises(DwError, match=r"sql\.invalid_parameter"):
        sql.run("select $a", {"a": value})


def test_the_widest_decimals_are_taken_as_parameters(sql: Sql) -> None:
    widest = Decimal("0." + "9" * 38)
    rows = sql.run("select $a, $b, $c", {"a": widest, "b": Decimal("NaN"), "c": (1, None, 0.5)}).rows
    assert rows == [[widest, "NaN", [1, None, Decimal("0.5")]]]
