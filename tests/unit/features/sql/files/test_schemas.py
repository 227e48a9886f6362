"""No value changes and no column is lost when JSON documents, or the files of a pattern, differ from each other."""

import datetime as dt
import json
from decimal import Decimal
from unittest.mock import Mock

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dwd.base.errors import DwError
from dwd.features.sql.worker.files import parquet_reader
from dwd.features.sql.worker.files.json_reader import quote_long_fractions
from dwd.features.sql.worker.files.source import SEPARATE_COLUMNS_MAX
from tests.support.fakes.lying_files import parquet
from tests.support.fakes.sql_in_process import InProcess
from tests.support.fakes.sql_worker import Sql

FORMATS = ("parquet", "csv", "json")


def file_of(form: str, **row: object) -> bytes:
    if form == "parquet":
        return parquet(pa.Table.from_pylist([row]))
    return (json.dumps(row) if form == "json" else f"{','.join(row)}\n{','.join(map(str, row.values()))}").encode()


@pytest.mark.parametrize("form", FORMATS)
def test_files_are_joined_by_name_in_the_wider_type(sql: Sql, form: str) -> None:
    parts = (b"", file_of(form, id=1, price=4), file_of(form, price=0.25, note="x", id=2))
    files = {f"b/day={day}/t.{form}": data for day, data in enumerate(parts)}
    assert sql.run("FROM read('b/*') ORDER BY id", files=files).rows == [[1, 4, None, 1], [2, 0.25, "x", 2]]


@pytest.mark.slow
@pytest.mark.parametrize("form", FORMATS)
def test_files_outside_the_sample_are_spared_or_checked(form: str) -> None:
    rows = {day: {"a": 1} for day in range(10, 50)} | {50: {"a": 0.5}, 51: {"a": 1, "b": 2}}
    files = InProcess({f"b/day={day}/t.{form}": file_of(form, **row) for day, row in rows.items()})
    assert files.run("FROM read('b/*') WHERE a > 0 AND day = 49") == [(1, 49)]
    assert f"b/day=48/t.{form}" not in {path for path, _, _ in files.reads}
    for day in (50, 51):
        with pytest.raises(DwError, match=rf"b/day={day}/t.*sql\.invalid_file"):
            files.run(f"FROM read('b/*') WHERE day = {day}")
    assert files.run("FROM read('b/*', union_by_name => true) WHERE day >= 50 ORDER BY a") == [
        (0.5, None, 50),
        (1, 2, 51),
    ]


def test_parquet_footers_with_one_schema_are_parsed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    files = InProcess({f"b/{rows}.pq": parquet(pa.table({"once": range(rows)})) for rows in (1, 200, 70_000)})
    monkeypatch.setattr(parquet_reader, "LANES", 1)
    monkeypatch.setattr(pq, "read_metadata", parse := Mock(wraps=pq.read_metadata))
    assert files.run("SELECT count(once) FROM read('b/*')") == [(70_201,)]
    assert parse.call_count == 1


def test_parquet_may_differ_in_a_column_that_the_statement_cannot_see() -> None:
    files = InProcess({"b/d=1/t.pq": file_of("parquet", a=1), "b/d=2/t.pq": file_of("parquet", b=3, a=2)})
    assert files.run("SELECT a FROM read('b/*') WHERE d = 2") == [(2,)]
    for text in ("SELECT t FROM read('b/*') t WHERE d = 2", "SELECT #1 FROM read('b/*') WHERE d = 2"):
        with pytest.raises(DwError, match="column 'b'"):
            files.run(text)


def test_parquet_fails_when_the_common_type_would_change_a_value() -> None:
    parts = (file_of("parquet", a=[2**53 + 1], s={"x": 1}), file_of("parquet", a=[0.5], s={"y": 2, "x": 0.5}))
    files = InProcess({f"b/{at}.pq": data for at, data in enumerate(parts)})
    assert files.run("SELECT s FROM read('b/*')") == [({"x": 1, "y": None},), ({"x": 0.5, "y": 2},)]
    with pytest.raises(DwError, match=r"b/0\.pq has '\[9007199254740993\]' in column 'a'"):
        files.run("FROM read('b/*')")


def test_partition_values_are_not_changed() -> None:
    key = "b/a=0x10/b=01-02-03/c=inf/d=2024-01-01T10%3A00%3A00+02/e=7/f=2024-01-02/t.pq"
    assert InProcess({key: file_of("parquet", n=1)}).run("FROM read('b/*')") == [
        (1, "0x10", "01-02-03", "inf", dt.datetime(2024, 1, 1, 8, tzinfo=dt.UTC), 7, dt.date(2024, 1, 2))
    ]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_json_keeps_its_values(encoding: str) -> None:
    row = {"n": 10**24 + 1, "code": "007", "list": [{"a": 1.5, "b": ['"é"', None]}, None], "flag": True, "none": None}
    files = InProcess({"b/t.json": json.dumps([row], indent=1).encode(encoding)})
    assert files.run("FROM read('b/*')") == [tuple(row.values())]
    assert files.run("SELECT n, code, list, flag, none FROM read('b/*')") == [tuple(row.values())]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("early", "late"),
    [
        (4, 0.49),
        ([[[[[[{"x": 4}]]]]]], [[[[[[{"x": 0.49}]]]]]]),
        ([4], [0.49]),
        ({"x": 4}, {"x": 0.49}),
        ({"x": 4}, {"x": 4, "y": 5}),
        ("2024-01-01", "2024-01-01 noon"),
    ],
)
def test_json_after_the_sample_is_never_changed(early: object, late: object) -> None:
    files = InProcess({"b/t.jsonl": b"\n".join([file_of("json", a=early)] * 100 + [file_of("json", a=late)])})
    with pytest.raises(DwError, match=r"b/t\.jsonl has .*'a") as caught:
        files.run("SELECT a FROM read('b/*', sample_size => 10)")
    assert "sample_size => -1" in caught.value.hint
    assert files.run("FROM read('b/*', sample_size => -1)")[-1] == (late,)


@pytest.mark.parametrize("form", ["csv", "json"])
def test_a_declared_integer_is_not_rounded(form: str) -> None:
    with pytest.raises(DwError, match=r"'0\.5' in column 'a'"):
        InProcess({f"b/t.{form}": file_of(form, a=0.5)}).run("FROM read('b/*', columns => {'a': 'INT'})")


@pytest.mark.slow
@pytest.mark.parametrize("form", ["csv", "json"])
@pytest.mark.parametrize("width", [SEPARATE_COLUMNS_MAX, 1000])
def test_a_wide_table_fits_the_memory_of_a_query(sql: Sql, form: str, width: int) -> None:
    row = {"name": "x"} | {f"c{at}": at + 0.5 for at in range(width)}
    assert sql.run("FROM read('b/*')", files={f"b/t.{form}": file_of(form, **row)}).rows == [list(row.values())]


def test_the_error_in_a_wide_table_names_its_column() -> None:
    row = {f"c{at}": at for at in range(140)}
    data = file_of("json", **row) * 100 + file_of("json", c7=0.5)
    with pytest.raises(DwError, match=r"'0\.5' in column 'c7'"):
        InProcess({"b/t.json": data}).run("FROM read('b/*', sample_size => 1)")


def test_deeply_nested_json_fits_the_memory_of_a_query(sql: Sql) -> None:
    data = b'{"a":' * 30 + b"7" + b"}" * 30
    assert sql.run(f"SELECT a{'.a' * 29} FROM read('b/*')", files={"b/t.json": data}).rows == [[7]]


@pytest.mark.slow
def test_many_different_headers_fit_the_memory_of_a_query(sql: Sql) -> None:
    files = {f"b/{at}.csv": b"a,c%d\n1,2" % at for at in range(40)}
    assert sql.run("SELECT count(a) FROM read('b/*')", files=files).rows == [[40]]


@pytest.mark.slow
@pytest.mark.parametrize("late", ["12345678901234567.25", "-1.123456789012345678"])
def test_a_long_json_fraction_is_not_rounded_after_the_sample(late: str) -> None:
    files = InProcess({"b/t.json": b'{"a":0.5,"b":1.5}\n' * 100 + b'{"a":%s,"b":2.5}' % late.encode()})
    for columns in ("*", "a"):
        with pytest.raises(DwError, match=f"'{late}' in column 'a'"):
            files.run(f"SELECT {columns} FROM read('b/*', sample_size => 1)")
    assert files.run("SELECT max(b) FROM read('b/*', sample_size => 1)") == [(2.5,)]
    assert files.run("FROM read('b/*')")[-1] == (Decimal(late), 2.5)
    assert files.run("FROM read('b/*', columns => {'a': 'TEXT'})")[-1] == (late,)


def test_long_fractions_are_quoted_only_outside_strings_wherever_the_chunks_end() -> None:
    form, long = b'["\\\\",@,"\\" #,",@,\n"a #",0.30000000000000004,#e5]\n@', b"-0.12345678901234567890123"
    data = form.replace(b"@", long).replace(b"#", long)
    for step in range(1, len(data)):
        found = quote_long_fractions(data[at : at + step] for at in range(0, len(data), step))
        assert b"".join(found) == form.replace(b"@", b'"#"').replace(b"#", long)


def test_a_large_double_in_json_is_read() -> None:
    large = 7.365541824680749e17
    assert InProcess({"b/t.json": file_of("json", a=large, A=None)}).run("FROM read('b/*')") == [(large, None)]


def test_a_column_is_checked_when_only_a_method_call_names_it() -> None:
    with pytest.raises(DwError, match=r"'0\.5' in column 'a'"):
        InProcess({"b/t.csv": b"a\n0.5"}).run("SELECT a.abs() FROM read('b/*', types => {'a': 'INT'})")


def test_json_numbers_among_strings_are_not_sorted_as_text() -> None:
    files = InProcess({"b/t.json": b'{"a":9} {"a":10} {"a":"n/a"}'})
    with pytest.raises(DwError, match="a string among numbers"):
        files.run("SELECT max(a) FROM read('b/*')")
    assert files.run("SELECT max(TRY_CAST(a AS DOUBLE)) FROM read('b/*')") == [(10,)]


@pytest.mark.slow
@pytest.mark.parametrize("late", [b"5", b'{"a":null,"a":null}', b'{"a":"x"}', b'{"a":[1]}'])
def test_a_late_json_value_that_is_no_proper_object_is_refused(late: bytes) -> None:
    files = InProcess({"b/t.json": b'{"a":{"x":1}}\n{"a":null}\n' * 50 + late})
    with pytest.raises(DwError, match=r"b/t\.json has"):
        files.run("FROM read('b/*', sample_size => 1)")
    assert files.run("FROM read('b/*', sample_size => 1, ignore_errors => true)")[-3:] == [
        ({"x": 1},),
        (None,),
        (None,),
    ]


@pytest.mark.parametrize(
    "columns",
    [
        [pa.array([True]), pa.array([5])],
        [pa.array([dt.timedelta(seconds=1)], pa.duration(unit)) for unit in ("s", "ms")],
        [pa.array([dt.timedelta(seconds=1)]), pa.array([5])],
    ],
    ids=["truth and number", "two units", "duration and number"],
)
def test_parquet_column_is_refused_when_its_numbers_mean_different_things(columns: list[pa.Array]) -> None:
    files = InProcess({f"b/{at}.parquet": parquet(pa.table({"a": one, "b": [1]})) for at, one in enumerate(columns)})
    with pytest.raises(DwError, match=r"column 'a' is .* in .*0\.parquet, but .* in .*1\.parquet"):
        files.run("SELECT sum(a) FROM read('b/*')")
    assert files.run("SELECT sum(b) FROM read('b/*')") == [(2,)]


def test_parquet_names_that_differ_only_in_case_are_not_matched_by_position() -> None:
    first, swapped = parquet(pa.table({"a": [1], "A": [10]})), parquet(pa.table({"A": [10], "a": [1]}))
    assert InProcess({"b/0.parquet": first, "b/1.parquet": first}).run("SELECT sum(a) FROM read('b/*')") == [(2,)]
    with pytest.raises(DwError, match="differ only in case"):
        InProcess({"b/0.parquet": first, "b/1.parquet": swapped}).run("SELECT sum(a) FROM read('b/*')")


def test_parquet_decimal_of_more_than_38_digits_is_rounded_only_on_request() -> None:
    wide = pa.array([Decimal("0.5")], pa.decimal256(76, 38))
    files = InProcess({"b/t.parquet": parquet(pa.table({"a": wide, "b": [1]}))})
    with pytest.raises(DwError, match=r"'a' of .*t\.parquet has more than 38 digits"):
        files.run("SELECT a FROM read('b/*')")
    assert files.run("SELECT b FROM read('b/*')") == [(1,)]
    assert files.run("SELECT a FROM read('b/*', round_decimals => true)") == [(0.5,)]


def test_parquet_durations_of_one_unit_are_read_whoever_wrote_them() -> None:
    kinds = (lists(pa.duration("us")) for lists in (pa.list_, pa.large_list))
    files = {f"b/{at}.parquet": parquet(pa.table({"a": pa.array([[7]], kind)})) for at, kind in enumerate(kinds)}
    assert InProcess(files).run("SELECT sum(a[1]) FROM read('b/*')") == [(14,)]


def test_parquet_is_read_when_the_entry_of_arrow_is_damaged() -> None:
    data = parquet(pa.table({"a": [1]})).replace(b"/////", b"AAAA/")
    assert b"AAAA/" in data
    assert InProcess({"b/0.parquet": data, "b/1.parquet": data}).run("SELECT sum(a) FROM read('b/*')") == [(2,)]


@pytest.mark.slow
@pytest.mark.parametrize("form", ["csv", "json", "parquet"])
def test_a_folder_hides_a_column_only_if_both_agree(form: str) -> None:
    files = {f"b/batch={batch}/t.{form}": file_of(form, batch=batch, size=5) for batch in (1, 2)}
    query = "SELECT max(batch) FROM read('b/*'@)"
    assert InProcess(files).run(query.replace("@", "")) == [(2,)]
    differing = InProcess(files | {f"b/batch=3/t.{form}": file_of(form, batch=17, size=5)})
    with pytest.raises(DwError, match="column 'batch' of b/batch=3") as caught:
        differing.run(query.replace("@", ""))
    for option, answer in (("hive_partitioning => false", 17), ("hive_partitioning => true", 3)):
        assert option in caught.value.hint
        assert differing.run(query.replace("@", f", {option}")) == [(answer,)]
    assert differing.run("SELECT sum(size) FROM read('b/*')") == [(15,)]
