"""`read(...)` and views in a real worker: formats, options, odd keys, and how few bytes Parquet needs."""

import gzip
import hashlib
import io
import threading
from collections.abc import Callable

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import zstandard

from dwd.base.errors import DwError, InvalidArgument
from dwd.features.sql.core.catalogue import Catalogue, View
from dwd.features.sql.worker.files.system import OpenFile
from tests.support.fakes.lying_files import lies
from tests.support.fakes.sql_worker import MemoryFiles, Sql

CSV, LINES = b"a,b\n1,x\n2,y\n", b'{"a":1,"b":"x"}\n{"a":2,"b":"y"}\n'
GROUPS, GROUP_ROWS = 10, 20_000


def parquet(table: pa.Table) -> bytes:
    written = io.BytesIO()
    pq.write_table(table, written, row_group_size=GROUP_ROWS, use_dictionary=False)
    return written.getvalue()


def test_every_format_is_told_by_its_suffix_or_by_the_option(sql: Sql) -> None:
    files = {
        "b/t.parquet": parquet(pa.table({"a": [1, 2], "b": ["x", "y"]})),
        "b/t.csv": CSV,
        "b/t.tsv": CSV.replace(b",", b"\t"),
        "b/t.csv.gz": gzip.compress(CSV),
        "b/t.csv.zst": zstandard.compress(CSV),
        "b/t.json": b"[" + LINES.replace(b"}\n{", b"},{") + b"]",
        "b/t.ndjson.gz": gzip.compress(LINES),
        "b/t.jsonl.zst": zstandard.compress(LINES),
    }
    reads = [f"FROM read('{path}')" for path in files]
    reads.append("FROM read('b/bare', format => 'csv', compression => 'gzip')")
    found = sql.run(" UNION ALL ".join(reads), files=files | {"b/bare": gzip.compress(CSV)})
    assert found.rows == [[1, "x"], [2, "y"]] * len(reads)


def test_options_lists_partitions_and_views_work_together(sql: Sql) -> None:
    files = {"b/day=1/a.csv": b"1;x\n", "b/day=2/a.csv": b"2;y\n", "b/names": b'{"a":"2","name":"two"}'}
    text = """
        SELECT day, a, name, filename
        FROM read($patterns, header => false, delim => $delim, filename => true, columns => {'a': 'TEXT', 'b': 'TEXT'})
        LEFT JOIN names USING (a) ORDER BY day
    """
    catalogue = Catalogue(views=(View(name="names", pattern="b/names", format="json"),))
    parameters = {"patterns": ("b/day=2/a.csv", "b/*/a.csv"), "delim": ";"}
    assert sql.run(text, parameters, files=files, catalogue=catalogue).rows == [
        [1, "1", None, "dwd://b/day=1/a.csv"],
        [2, "2", "two", "dwd://b/day=2/a.csv"],
    ]


def test_each_file_is_read_once_whatever_its_key_holds(sql: Sql) -> None:
    keys = (
        "*",
        "?",
        "[a]",
        "a",
        "#",
        "é ü",
        "a/../b",
        "a/__/b",
        "a\\..\\b",
        "a/%2E%2e/b",
        "../..",
        "/a",
        "'\"\n",
        "a::b",
    )
    files = {f"b/{key}/t.csv": b"n\n%d\n" % number for number, key in enumerate(keys)}
    assert sql.run("FROM read('b/*') ORDER BY n", files=files).rows == [[number] for number in range(len(keys))]


@pytest.mark.parametrize(
    ("call", "said"),
    [
        ("'b/t.csv', store_rejects => true", r"unknown read\(\) option 'store_rejects'"),
        ("'b/t.csv', header => 'perhaps'", "option header"),
        ("'b/t.csv', format => 'xml'", "unknown format"),
        ("'b/t.*'", "different formats"),
        ("'b/*'", "cannot infer the format from the key of b/_SUCCESS"),
    ],
)
def test_read_is_refused_when_options_or_formats_are_wrong(sql: Sql, call: str, said: str) -> None:
    with pytest.raises(InvalidArgument, match=said) as caught:
        sql.run(f"FROM read({call})", files={"b/t.csv": CSV, "b/t.json": LINES, "b/_SUCCESS": b""})
    assert (caught.value.code, caught.value.fields["position"]) == ("sql.invalid_read", 6)


@pytest.mark.slow
def test_parquet_is_read_only_in_the_columns_groups_and_partitions_that_are_needed(sql: Sql) -> None:
    rows, noise = GROUPS * GROUP_ROWS, hashlib.shake_128().digest
    wide = {name: pa.Array.from_buffers(pa.int64(), rows, [None, pa.py_buffer(noise(8 * rows))]) for name in "abcd"}
    data = parquet(pa.table({"n": range(rows), **wide}))
    files = {"b/day=1/t.parquet": data, "b/day=2/t.parquet": data}

    def share(text: str) -> float:
        return sql.run(text, {"n": GROUP_ROWS} if "$n" in text else {}, files=files).summary.scanned_bytes / len(data)

    assert 1.9 < share("SELECT max(hash(n, a, b, c, d)) FROM read('b/*')") < 2.1
    assert share("SELECT max(hash(a)) FROM read('b/*')") < 0.6
    assert share("SELECT max(hash(a)) FROM read('b/*') WHERE day = 2") < 0.3
    assert share("SELECT max(hash(n, a, b, c, d)) FROM read('b/*') WHERE n < $n") < 0.3


def test_footer_is_asked_for_once(sql: Sql) -> None:
    files = MemoryFiles({"b/t.parquet": parquet(pa.table({"n": range(GROUPS * GROUP_ROWS)}))})
    assert sql.run("SELECT count(*) FROM read('b/*')", files=files).rows == [[GROUPS * GROUP_ROWS]]
    assert len(files.reads) == 1


def test_query_fails_cleanly_when_a_file_is_not_what_it_says(sql: Sql) -> None:
    with pytest.raises(DwError, match=r"b/t\.parquet") as caught:
        sql.run("FROM read('b/t.parquet')", files={"b/t.parquet": CSV * 3})
    assert "dwd://" not in caught.value.message


@pytest.mark.parametrize("lie", ["a footer of 4 GiB", "0 rows in the group", "a page at 5"])
def test_parquet_that_lies_is_an_invalid_file_and_no_bug(sql: Sql, lie: str) -> None:
    with pytest.raises(DwError, match=r"sql\.invalid_file"):
        sql.run("FROM read('b/t.parquet')", files={"b/t.parquet": lies()[lie]})


def test_json_that_is_too_deep_is_refused_with_a_way_to_read_it(sql: Sql) -> None:
    files = {"b/t.json": b'{"id":1,"n":' + b"[" * 300 + b"]" * 300 + b"}"}
    with pytest.raises(DwError, match=r"levels deep.*sql\.too_complex") as caught:
        sql.run("FROM read('b/t.json')", files=files)
    assert "columns =>" in caught.value.hint
    text = "SELECT id, length(n) FROM read('b/t.json', columns => {'id': 'INT', 'n': 'JSON'})"
    assert sql.run(text, files=files).rows == [[1, 600]]


def _long(form: str) -> bytes:
    """Returns rows that take several reads even when they are compressed."""
    noise = hashlib.shake_128().hexdigest(16 * GROUP_ROWS)
    line = '{"a":"x%s"}\n' if form == "json" else "x%s\n"
    return "".join(line % noise[at : at + 32] for at in range(0, len(noise), 32)).encode()


def _bgzf(data: bytes) -> bytes:
    rest = gzip.compress(data)[10:]
    return bytes.fromhex("1f8b08040000000000ff060042430200") + (17 + len(rest)).to_bytes(2, "little") + rest


def _pzstd(data: bytes) -> bytes:
    frame = zstandard.compress(data)
    return bytes.fromhex("502a4d1804000000") + len(frame).to_bytes(4, "little") + frame


@pytest.mark.parametrize(("form", "data"), [("json", LINES), ("csv", CSV)], ids=["json", "csv"])
def test_empty_compressed_objects_have_no_rows(sql: Sql, form: str, data: bytes) -> None:
    files = {f"b/3.{form}.gz": gzip.compress(data), f"b/1.{form}.gz": b"", f"b/2.{form}.zst": b""}
    assert sql.run("SELECT count(*) FROM read('b/*')", files=files).rows == [[2]]
    del files[f"b/3.{form}.gz"]
    assert sql.run("SELECT count(*) FROM read('b/*')", files=files).rows == [[0]]


def test_whole_files_of_bgzip_and_pzstd_are_read(sql: Sql) -> None:
    files = {"b/t.json.gz": 2 * _bgzf(LINES) + _bgzf(b""), "b/t.json.zst": 2 * _pzstd(LINES)}
    assert sql.run("SELECT count(*) FROM read('b/*')", files=files).rows == [[8]]


@pytest.mark.parametrize(("form", "header"), [("csv", ", header => false"), ("json", "")])
def test_compressed_file_may_have_several_members(sql: Sql, form: str, header: str) -> None:
    pieces = (_long(form), b"", _long(form))
    files = {
        f"b/t.{form}.gz": b"".join(map(gzip.compress, pieces)),
        f"b/t.{form}.zst": b"".join(map(zstandard.compress, pieces)),
    }
    assert sql.run(f"SELECT count(*) FROM read('b/*'{header})", files=files).rows == [[4 * GROUP_ROWS]]


@pytest.mark.parametrize(
    ("key", "options", "data", "said"),
    [
        ("t.csv.zst", "", lambda: zstandard.compress(_long("csv"))[:-100], "truncated"),
        ("t.csv", ", compression => 'ZSTD'", lambda: zstandard.compress(_long("csv"))[:-100], "truncated"),
        ("t.csv.gz", "", lambda: 2 * _bgzf(CSV), "truncated"),
        ("t.csv.zst", "", lambda: _pzstd(CSV) + _pzstd(CSV)[:12], "truncated"),
        ("t.json.gz", "", lambda: gzip.compress(_long("json"))[:-4], "truncated"),
        ("t.csv.gz", "", lambda: gzip.compress(CSV, compresslevel=0).replace(b"2,y", b"3,y"), "corrupt"),
    ],
)
def test_damaged_compressed_file_fails_the_query(
    sql: Sql, key: str, options: str, data: Callable[[], bytes], said: str
) -> None:
    with pytest.raises(DwError, match=rf"b/{key} is {said}.*sql\.invalid_file"):
        sql.run(f"SELECT count(*) FROM read('b/*'{options})", files={f"b/{key}": data()})


def test_read_starts_where_its_thread_sought_and_a_stream_goes_on_in_any_thread() -> None:
    data = bytes(range(100))
    file = OpenFile(100, lambda at, length: data[at : at + length])
    got: list[bytes] = []

    def elsewhere(*steps: Callable[[], object]) -> None:
        thread = threading.Thread(target=lambda: [step() for step in steps])
        thread.start()
        thread.join()

    file.seek(10)
    elsewhere(lambda: file.seek(50), lambda: got.append(file.read(2)))
    got.append(file.read(2))
    file.seek(0)
    elsewhere(lambda: got.append(file.read(2)))
    got.append(file.read(200))
    assert got == [data[50:52], data[10:12], data[:2], data[2:]]
