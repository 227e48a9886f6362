"""What is pushed down, and that rows arrive as they were. tests/property/features/sql proves that it is sound."""

import json
from typing import Any

import duckdb
import pytest

from dwd.base.errors import DwError
from dwd.base.units import DAY_MS
from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.scans import RANGES_MAX, Scan, decode_scan
from dwd.features.sql.core.statements import Mode, Statement, Value
from dwd.features.sql.guard.check import check
from dwd.features.sql.tables.system_tables import all_tables
from dwd.features.sql.worker.tables.binding import bind_tables
from dwd.features.sql.worker.tables.constants import Constants
from dwd.features.sql.worker.tables.pushdown import plan_scan
from tests.support.fakes.memory_tables import MemoryTables
from tests.support.fakes.sql_worker import Sql

CATALOGUE = Catalogue(tables=all_tables())


def scan(text: str, **parameters: Value) -> Scan:
    checked = check(Statement(text=text, parameters=parameters), CATALOGUE)
    with duckdb.connect(config={"threads": 1}) as connection:
        return plan_scan(checked.tables[0], checked.tree, Constants(connection, checked))


@pytest.mark.parametrize(
    ("condition", "told"),
    [
        ("bucket = 'b' AND key LIKE 'p/%'", "bucket is 'b'; key starts with 'p/'"),
        ("bucket IN ('b', $p) AND starts_with(key, $p || '_')", "bucket is 'b', is 'x'; key starts with 'x_'"),
        ("key >= 'a' AND 'c' > key", "key from 'a' before 'c'"),
        ("bucket <> 'b'", "bucket before 'b', after 'b'"),
        ("key LIKE 'a%' OR bucket = 'b'", "key starts with 'a' bucket is 'b'"),
        ("key LIKE 'a%' OR size > 1", "all"),
        ("key = 'a' AND key = 'b'", "none"),
        ("key = 5", "all"),
        ("key = 1::BLOB::VARCHAR", "all"),
    ],
)
def test_plan_tells_what_is_pushed_down(condition: str, told: str) -> None:
    text = f"SELECT sum(size) FROM objects WHERE {condition}"
    checked = check(Statement(text=text, parameters={"p": "x"} if "$p" in text else {}), CATALOGUE)
    with duckdb.connect(config={"threads": 1}) as connection:
        _, _, *rows = bind_tables(connection, checked, lambda _: ())

    assert " ".join(line.partition(":")[2].strip() for line in rows) == told


@pytest.mark.parametrize("now", ["now()", "current_timestamp"])
def test_period_is_found_when_it_is_relative_to_now(now: str) -> None:
    since, until = scan(f"FROM events WHERE time >= {now} - INTERVAL 7 DAYS AND time < {now}").period()

    assert until - since == 7 * DAY_MS


def test_query_sees_the_same_now_as_its_scan(sql: Sql) -> None:
    tables = MemoryTables({"events": []})
    text = "SELECT epoch_us(now()), count(*) FROM events WHERE time < now()"

    ((microseconds, _),) = sql.run(text, tables=tables, catalogue=CATALOGUE).rows

    assert tables.scans[0].period()[1] == -(-microseconds // 1000)


def test_scan_has_only_the_columns_that_are_named() -> None:
    assert scan("SELECT count(*) FROM objects").columns == ("bucket",)
    assert scan("FROM (SELECT prefix, sum(size) FROM objects GROUP BY ALL ORDER BY ALL)").columns == ("prefix", "size")


def test_buckets_are_named_also_when_nothing_is_pushed_down() -> None:
    assert scan("FROM (FROM objects) WHERE bucket IN ('b', $p) OR size > 1", p="a").named == ("a", "b")


@pytest.mark.parametrize(
    ("text", "distinct"),
    [
        ("SELECT DISTINCT name FROM metrics WHERE node = 'n1' ORDER BY ALL LIMIT 40", True),
        ("SELECT name FROM metrics", False),
        ("SELECT DISTINCT count(*) FROM metrics", False),
        ("SELECT DISTINCT name FROM metrics GROUP BY name HAVING count(*) > 1", False),
        ("SELECT DISTINCT name FROM metrics WHERE 1 < (SELECT count(*) FROM metrics)", False),
    ],
)
def test_scan_may_drop_duplicates_only_when_nothing_counts_them(text: str, distinct: bool) -> None:
    assert scan(text).distinct is distinct


def test_long_list_is_widened_until_it_fits() -> None:
    keys = tuple(f"k/{number:04}" for number in range(RANGES_MAX + 1))

    assert [one.prefix for one in scan("FROM objects WHERE key IN $keys", keys=keys).ranges("key")] == ["k/0"]


def test_cells_of_every_type_arrive_as_they_were(sql: Sql) -> None:
    rows: list[dict[str, Any]] = [
        {"key": "", "size": 2**62, "is_latest": True, "modified": 1_500, "tags": {"": "", "ä\0": "😀"}},
        {"key": "\0'\n", "size": 0, "is_latest": False, "modified": 0, "tags": {}},
        dict.fromkeys(("key", "size", "is_latest", "modified", "tags")),
    ]
    text = "SELECT key, size, is_latest, epoch_ms(modified), tags FROM object_versions"

    found = sql.run(text, tables=MemoryTables({"object_versions": rows}), catalogue=CATALOGUE).rows

    assert found == [list(row.values()) for row in rows]


def test_limit_ends_the_scan_early(sql: Sql) -> None:
    tables = MemoryTables({"objects": [{"key": "k"}] * 200_000}, page_rows=1_000)

    assert len(sql.run("SELECT key FROM objects LIMIT 3", tables=tables, catalogue=CATALOGUE).rows) == 3
    assert tables.pages_given < 100


def test_table_is_whole_each_time_that_it_is_read(sql: Sql) -> None:
    tables = MemoryTables({"objects": [{"size": size} for size in range(100)]}, page_rows=7)
    text = "WITH c AS NOT MATERIALIZED (FROM objects) SELECT count(*), sum(size) FROM c a JOIN c USING (size)"

    assert sql.run(text, tables=tables, catalogue=CATALOGUE).rows == [[100, 4950]]


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("SELECT siz FROM objects", "did you mean size?"),
        ("SELECT o.Modifed FROM objects o", "did you mean modified?"),
        ("SELECT totl FROM (SELECT 1 AS total)", "did you mean total?"),
        ('SELECT key FROM objects WHERE bucket = "photos"', "use single quotes for a string"),
        ("SELECT colour FROM objects", "DESCRIBE"),
    ],
)
def test_mistyped_column_is_compared_with_those_that_are_not_scanned_too(sql: Sql, text: str, hint: str) -> None:
    with pytest.raises(DwError, match="no_such_column") as caught:
        sql.run(text, tables=MemoryTables({}), catalogue=CATALOGUE)

    assert hint in caught.value.hint
    assert "bucket" not in caught.value.message


def test_explain_shows_the_scan_and_reads_nothing(sql: Sql) -> None:
    tables = MemoryTables({})

    plan = sql.run("FROM events WHERE time > '2026-01-01'", tables=tables, catalogue=CATALOGUE, mode=Mode.EXPLAIN)

    assert "time from 2026-01-01T00:00:00.001Z" in plan.summary.plan
    assert not tables.scans


@pytest.mark.parametrize(
    "asked",
    [
        None,
        ["secrets", ["key"], [], [], False],
        ["objects", [], [], [], False],
        ["objects", ["headers"], [], [], False],
        ["objects", ["key", "key"], [], [], False],
        ["objects", {"key": 1}, [[]], [], False],
        ["objects", ["key"], [{"size": []}], [], False],
        ["objects", ["key"], [{"key": [["zz", "ff"]]}], [], False],
        ["objects", ["key"], [{"key": [["00" * 2000, "ff"]]}], [], False],
        ["objects", ["key"], [{"key": [["", "ff"]] * (RANGES_MAX + 1)}], [], False],
        ["objects", ["key"], [{}], [7], False],
        ["objects", ["key"], [{}], ["b" * 5000], False],
    ],
)
def test_daemon_refuses_a_scan_that_makes_no_sense(asked: object) -> None:
    with pytest.raises(DwError, match="invalid scan"):
        decode_scan(json.dumps(asked).encode(), all_tables())
