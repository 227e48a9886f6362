"""Rows of a real worker in both formats. The expected bytes are those that PostgreSQL's manual describes."""

import datetime as dt
import struct
import uuid
from decimal import Decimal

import pytest
from psycopg.adapt import Transformer
from psycopg.pq import Format

from dwd.features.sql.core.statements import Dialect, Encoding
from dwd.features.sql.postgres.core.types import type_of
from tests.support.fakes.postgres_client import messages_in, values_in
from tests.support.fakes.sql_worker import Sql

VALUES: dict[str, object] = {
    "true": True,
    "(-128)::TINYINT": -128,
    "255::UTINYINT": 255,
    "(-2147483648)::INTEGER": -(2**31),
    "4294967295::UINTEGER": 2**32 - 1,
    "(-9223372036854775808)::BIGINT": -(2**63),
    "18446744073709551615::UBIGINT": 2**64 - 1,
    "'-170141183460469231731687303715884105728'::HUGEINT": -(2**127),
    "'340282366920938463463374607431768211455'::UHUGEINT": 2**128 - 1,
    "'-9999999999999999999999999999.9999999999'::DECIMAL(38,10)": Decimal("-9999999999999999999999999999.9999999999"),
    "'-0.00000000000000000000000000000000000001'::DECIMAL(38,38)": Decimal("-1E-38"),
    "0::DECIMAL(5,2)": Decimal("0.00"),
    "0.5::FLOAT": 0.5,
    "1.7976931348623157e308": 1.7976931348623157e308,
    "5e-324": 5e-324,
    "'-inf'::DOUBLE": float("-inf"),
    "''": "",
    "'ü' || chr(10)": "ü\n",
    r"'\x00\xFF'::BLOB": b"\x00\xff",
    "NULL": None,
    "NULL::TIMESTAMP": None,
    "DATE '0001-01-01'": dt.date.min,
    "TIME '23:59:59.999999'": dt.time.max,
    "TIMESTAMP '9999-12-31 23:59:59.999999'": dt.datetime.max,  # noqa: DTZ901
    "TIMESTAMPTZ '1969-12-31 23:59:59.000001-01'": dt.datetime(1970, 1, 1, 0, 59, 59, 1, dt.UTC),
    "TIMESTAMP_S '2026-01-01'": dt.datetime(2026, 1, 1),  # noqa: DTZ001
    "INTERVAL '2 months 3 days -100 hours 0.5 seconds'": dt.timedelta(days=63, hours=-100, seconds=0.5),
    "INTERVAL '0 seconds'": dt.timedelta(),
    "'ffffffff-0000-0000-0000-000000000001'::UUID": uuid.UUID("ffffffff-0000-0000-0000-000000000001"),
    "MAP {'a': [1]}": {"a": [1]},
    "[[1], []]": [[1], []],
    "[1, NULL]": [1, None],
    "[]::DATE[]": [],
    "NULL::INTEGER[]": None,
    r"""['', 'NULL', NULL, 'a,"b\', '{ }']""": ["", "NULL", None, 'a,"b\\', "{ }"],
    "[1.5, -0.25]::DECIMAL(4,2)[2]": [Decimal("1.50"), Decimal("-0.25")],
    "[TIMESTAMPTZ '2026-01-01']": [dt.datetime(2026, 1, 1, tzinfo=dt.UTC)],
    r"['\x5C'::BLOB]": [b"\\"],
    "[true, false]": [True, False],
    "'a'::ENUM('a', 'b')": "a",
}
EDGES = {
    "'infinity'::DATE": (b"infinity", struct.pack("!i", 2**31 - 1)),
    "'-infinity'::DATE": (b"-infinity", struct.pack("!i", -(2**31))),
    "'infinity'::TIMESTAMPTZ": (b"infinity", struct.pack("!q", 2**63 - 1)),
    "'-infinity'::TIMESTAMP": (b"-infinity", struct.pack("!q", -(2**63))),
    "TIMESTAMPTZ '0001-12-31 (BC) 00:00:00'": (
        b"0001-12-31 00:00:00+00 BC",
        struct.pack("!q", -730_120 * 86_400 * 10**6),
    ),
    "TIME '24:00:00'": (b"24:00:00", struct.pack("!q", 86_400 * 10**6)),
    "INTERVAL '-14 months'": (b"-1 years -2 mons", struct.pack("!qii", 0, 0, -14)),
    "to_microseconds(9223372036854775807)": (b"2562047788:00:54.775807", struct.pack("!qii", 2**63 - 1, 0, 0)),
    "0.5::DECIMAL(3,3)": (b"0.500", struct.pack("!HhHHHH", 2, 0, 0, 3, 0, 5000)),
    "-0.0::DOUBLE": (b"-0", struct.pack("!d", -0.0)),
    "'1.00000000000000000001'::JSON": (b"1.00000000000000000001", b"1.00000000000000000001"),
    "['1.10'::JSON]": (b"{1.10}", struct.pack("!6i", 1, 0, 114, 1, 1, 4) + b"1.10"),
}


def rows_of(sql: Sql, text: str, *binary: bool) -> tuple[list[int], list[list[bytes | None]]]:
    result = sql.run(text, dialect=Dialect.POSTGRES, encoding=Encoding.POSTGRES, binary_columns=binary)
    oids = [type_of(column.type).oid for column in result.head.columns]
    return oids, [values_in(body) for _, body in messages_in(result.data)]


@pytest.mark.parametrize("form", Format)
def test_psycopg_reads_every_type_as_it_was_written(sql: Sql, form: Format) -> None:
    oids, [row] = rows_of(sql, f"SELECT {', '.join(VALUES)}", form is Format.BINARY)
    transformer = Transformer()
    if form is Format.TEXT:  # without a connection psycopg does not know the style of intervals
        oids = [25 if oid == 1186 else oid for oid in oids]
    read = [
        raw if raw is None else transformer.get_loader(oid, form).load(raw) for oid, raw in zip(oids, row, strict=True)
    ]
    intervals = dict(
        zip([text for text in VALUES if "INTERVAL" in text], ["2 mons 3 days -99:59:59.5", "00:00:00"], strict=True)
    )
    assert dict(zip(VALUES, read, strict=True)) == (VALUES if form is Format.BINARY else VALUES | intervals)


@pytest.mark.parametrize("form", Format)
def test_values_beyond_python_are_exact(sql: Sql, form: Format) -> None:
    _, [row] = rows_of(sql, f"SELECT {', '.join(EDGES)}", form is Format.BINARY)
    assert dict(zip(EDGES, row, strict=True)) == {text: forms[form] for text, forms in EDGES.items()}


def test_batches_that_are_cut_keep_their_rows_and_each_column_its_format(sql: Sql) -> None:
    text = "SELECT nullif(n % 7, 0), repeat('x', 700 + n % 2), [n], n FROM range(3000) t(n) ORDER BY n"
    _, rows = rows_of(sql, text, True, False, False, False)
    assert rows == [
        [(n % 7).to_bytes(8) if n % 7 else None, b"x" * (700 + n % 2), b"{%d}" % n, b"%d" % n] for n in range(3000)
    ]


@pytest.mark.parametrize("form", Format)
def test_nested_values_are_valid_and_exact_json(sql: Sql, form: Format) -> None:
    long = "1.00000000000000000001"
    cases = {
        "{'a': 'nan'::DOUBLE, 'b': 'NaN', 'c': ['-inf'::FLOAT]}": '{"a":"NaN","b":"NaN","c":["-Infinity"]}',
        f"{{'a': '[{long}]'::JSON, 'b': '[ü]', 'c': 'nan'::DOUBLE}}": f'{{"a":[{long}],"b":"[ü]","c":"NaN"}}',
        f"MAP {{1: ['{long}'::JSON, NULL, '\"x\"'::JSON]}}": f'{{"1":[{long},null,"x"]}}',
        f"{{'u': union_value(j := '{long}'::JSON), 'n': 7}}": f'{{"u":{{"j":{long}}},"n":7}}',
        "NULL::STRUCT(a JSON)": None,
    }
    _, [row] = rows_of(sql, f"SELECT {', '.join(cases)}", form is Format.BINARY)
    assert [value and value.decode() for value in row] == list(cases.values())
