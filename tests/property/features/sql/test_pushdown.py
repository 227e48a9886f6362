"""A query gives the same rows over its narrowed scans as over the whole tables."""

import datetime as dt
from collections import Counter
from collections.abc import Iterator
from itertools import product
from typing import Any

import duckdb
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from dwd.features.audit.sql_table import AUDIT
from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.scans import Scan, encode_scan
from dwd.features.sql.core.statements import Statement, Value
from dwd.features.sql.guard.check import check
from dwd.features.sql.tables.system_tables import all_tables
from dwd.features.sql.worker.tables.binding import Stream, bind_tables
from tests.support.fakes.memory_tables import MemoryTables
from tests.support.sampling import examples

NOON_MS = 1_767_268_800_000
"""2026-01-01 12:00:00 UTC."""
TEXTS = ("", "a", "a/", "a/b", "a_b", "a%", "A", "b", "ä", "😀", None)
ROWS = [
    {"sequence": number, "time": NOON_MS + number % 5 - 2, "bucket": bucket, "who": who, "detail": str(number % 3)}
    for number, (bucket, who) in enumerate(product(TEXTS, ("a", "a/b", "b", None)))
]
PARAMETERS: dict[str, Value] = {
    "text": "a/",
    "pattern": "a_%",
    "some": ("a", "b"),
    "none": (),
    "holed": ("a", None),
    "nothing": None,
    "noon": dt.datetime(2026, 1, 1, 12, tzinfo=dt.UTC),
}
SHAPES = (
    "SELECT a.sequence FROM audit a WHERE {a}",
    "SELECT sequence, upper(who) AS bucket FROM audit WHERE {bare}",
    "SELECT * FROM audit a WHERE {a} ORDER BY ALL",
    "SELECT a::VARCHAR, a.to_json() FROM audit a WHERE {a}",
    "SELECT #1, #12 FROM audit WHERE {bare}",
    "SELECT COLUMNS('de.*') FROM audit WHERE {bare}",
    "SELECT a.sequence FROM audit a(sequence, time, bucket, kind, outcome, action, door, who, c, d, e, f) WHERE {a}",
    *(
        f"SELECT a.sequence, b.who FROM audit a {kind} JOIN audit b ON a.detail = b.detail AND {{both}} WHERE {{a}}"
        for kind in ("INNER", "LEFT", "RIGHT", "FULL")
    ),
    *(
        f"SELECT x.n, a.sequence FROM {left} {kind} JOIN {right} ON x.n = a.sequence % 7 AND {{a}} WHERE {{again}}"
        for kind in ("INNER", "LEFT", "RIGHT", "FULL")
        for left, right in (("range(9) x(n)", "audit a"), ("audit a", "range(9) x(n)"))
    ),
    "SELECT n FROM range(50) x(n) ANTI JOIN audit a ON n = a.sequence AND {a}",
    "SELECT sequence FROM audit a ANTI JOIN range(20) x(n) ON n = a.sequence AND {a}",
    "SELECT n FROM (SELECT 1 n, 'a' who, 'b' bucket, now() AS time) SEMI JOIN audit ON n = sequence WHERE {bare}",
    "SELECT n, a.sequence FROM range(0, 50, 3) x(n) ASOF JOIN audit a ON n >= a.sequence WHERE {a}",
    "SELECT n, a.sequence FROM range(50) x(n) POSITIONAL JOIN audit a WHERE {a}",
    "SELECT bucket, sequence FROM audit FULL JOIN (VALUES ('a'), ('z')) x(bucket) USING (bucket) WHERE {bare}",
    "SELECT sequence FROM audit NATURAL JOIN (SELECT '1' AS detail) WHERE {bare}",
    "SELECT a.sequence, (SELECT count(*) FROM audit b WHERE b.detail = a.detail AND {both}) FROM audit a WHERE {a}",
    "SELECT (SELECT count(*) FROM audit b WHERE {a}) FROM (VALUES ('a', 'b', now())) a(who, bucket, time)",
    "WITH c AS NOT MATERIALIZED (SELECT sequence FROM audit WHERE {bare}) SELECT count(*) FROM c, c d",
    "SELECT sequence FROM (FROM audit ORDER BY sequence LIMIT 9) a WHERE {a}",
    "SELECT sequence FROM audit a WHERE {a} UNION ALL SELECT sequence FROM audit a WHERE {again}",
    "WITH RECURSIVE r(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM r JOIN audit a ON a.sequence = n WHERE {a}) FROM r",
)


def conditions(*owners: str) -> st.SearchStrategy[str]:
    owner = st.sampled_from(owners)
    column = st.builds("{}{}".format, owner, st.sampled_from(("bucket", "who", "BUCKET")))
    written = [f"'{text}'" for text in TEXTS if text is not None]
    text = st.sampled_from((*written, "NULL", "$text", "$nothing", "'a' || '/'", "'a' COLLATE nocase", "lower('A')"))
    pattern = st.sampled_from((*written, "'%'", "'a/%'", "'a%b'", "'_'", "$pattern", "'a!_%' ESCAPE '!'"))
    some = st.sampled_from(("$some", "$none::VARCHAR[]", "$holed", "['a', 'a/']"))
    instant = st.sampled_from(
        (
            "$noon",
            "'2026-01-01 12:00:00.0005'",
            "TIMESTAMP '2026-01-01 12:00:00.001'",
            "DATE '2026-01-01' + INTERVAL 12 HOURS",
            "'2026-01-01 13:00:00+01'::TIMESTAMPTZ",
            "now() - INTERVAL 7 DAYS",
            "TIMESTAMP '1960-01-01'",
            "'infinity'",
        )
    )
    how, maybe_not = st.sampled_from(("=", "<>", "<", "<=", ">", ">=")), st.sampled_from(("", "NOT"))
    tests = st.one_of(
        st.builds("{} {} {}".format, column, how, text),
        st.builds("{} {} {}".format, text, how, column),
        st.builds("{} {} LIKE {}".format, column, maybe_not, pattern),
        st.builds("{} {} IN ({}, {})".format, column, maybe_not, text, text),
        st.builds("{} {} BETWEEN {} AND {}".format, column, maybe_not, text, text),
        st.builds("starts_with({}, {})".format, column, text),
        st.builds("{} = ANY({})".format, column, some),
        st.builds("{} IN {}".format, column, some),
        st.builds("{} IS {} NULL".format, column, maybe_not),
        st.builds("{}time {} {}".format, owner, how, instant),
        st.builds("{}time {} BETWEEN {} AND {}".format, owner, maybe_not, instant, instant),
    )
    return st.recursive(
        tests,
        lambda inner: (
            st.builds("NOT ({})".format, inner)
            | st.builds("({} {} {})".format, inner, st.sampled_from(("AND", "OR")), inner)
        ),
        max_leaves=4,
    )


QUERIES = st.builds(
    str.format,
    st.sampled_from(SHAPES),
    a=conditions("a."),
    again=conditions("a."),
    both=conditions("a.", "b."),
    bare=conditions(""),
)


@pytest.fixture(scope="module")
def database() -> Iterator[duckdb.DuckDBPyConnection]:
    with duckdb.connect(config={"threads": 1}) as made:
        made.execute("SET GLOBAL TimeZone = 'UTC'")
        yield made


def rows_of(connection: duckdb.DuckDBPyConnection, text: str, values: Any) -> Counter[str]:
    return Counter(map(repr, connection.sql(text, params=dict(values)).project("COLUMNS(*)::VARCHAR").fetchall()))


def hold_to_the_whole_table(database: duckdb.DuckDBPyConnection, text: str) -> None:
    used = {name: value for name, value in PARAMETERS.items() if f"${name}" in text}
    checked, tables = (
        check(Statement(text=text, parameters=used), Catalogue(tables=all_tables())),
        MemoryTables({"audit": ROWS}),
    )
    whole = encode_scan(Scan(table="audit", columns=tuple(column.name for column in AUDIT.columns)))
    with database.cursor() as plain, database.cursor() as narrowed:
        plain.register("audit", Stream(AUDIT.columns, lambda: tables.pages(whole)))
        bind_tables(narrowed, checked, tables.pages)

        assert rows_of(narrowed, checked.text, checked.values) == rows_of(plain, checked.text, checked.values)


@pytest.mark.slow
@settings(max_examples=examples(60), deadline=None)
@given(text=QUERIES)
@example(text="SELECT sequence FROM audit WHERE NOT bucket LIKE 'a_b'")
@example(text="SELECT sequence FROM audit WHERE NOT bucket = ANY($none)")
@example(text="SELECT sequence FROM audit WHERE bucket = 'a' OR detail = '1'")
@example(text="SELECT sequence FROM audit, (SELECT DATE '2000-01-01' AS current_date) WHERE time > current_date")
@example(text="SELECT sequence FROM audit WHERE bucket BETWEEN 'a' AND 'b' COLLATE nocase")
@example(text="SELECT sequence FROM audit ORDER BY COLUMNS(* EXCLUDE (sequence)) DESC LIMIT 1")
@example(text="SELECT list(who ORDER BY COLUMNS(*)), list(who ORDER BY ALL) FROM audit")
def test_pushdown_changes_no_result(database: duckdb.DuckDBPyConnection, text: str) -> None:
    hold_to_the_whole_table(database, text)


@pytest.mark.parametrize("shape", SHAPES, ids=range(len(SHAPES)))
def test_pushdown_changes_no_result_of_a_shape_when_every_condition_narrows(
    database: duckdb.DuckDBPyConnection, shape: str
) -> None:
    text = shape.format(a="a.bucket = 'b'", again="true", both="b.who = 'a'", bare="bucket IN ('b', 'z')")
    hold_to_the_whole_table(database, text)
