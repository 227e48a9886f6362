"""The cases of postgres_answers.sql, their table, and the rule by which two answers are the same."""

import json
import math
import tempfile
from dataclasses import dataclass
from decimal import Decimal
from enum import StrEnum
from pathlib import Path
from typing import Any

import duckdb

from dwd.features.sql.postgres.core.types import BY_NAME, BY_OID, TEXT

TABLE = r"""
CREATE TABLE t (
    id int, i int, b bigint, n numeric(9, 2), f float8, r real, s text, k text, o bool,
    d date, ts timestamp, tz timestamptz, a int[], w text[], y bytea, j text
);
INSERT INTO t VALUES
    (1, 7, 5000000001, 2.5, 2.5, 0.1, 'Bonn', '12', true, '2024-02-29', '2024-02-29 13:14:15.678',
        '2024-07-01 23:30:00.75+00', ARRAY[1, 2, 3], ARRAY['a', 'b c'], 'abc', '{"a": 1, "b": [1, "x"], "c": null}'),
    (2, -7, -3, -0.35, -1.23456, 1.5, 'my_file', '2.5', false, '2021-01-03', '2021-01-03 00:00:00.5',
        '2021-01-03 00:00:00+00', ARRAY[5, NULL], ARRAY['', NULL, '"'], '\xff', '{"a": "2.5"}'),
    (3, 0, 10240, 0, 0, 0, '', '0', true, '1999-12-31', '1999-12-31 23:59:59',
        '1999-12-31 23:59:59+00', ARRAY[]::int[], ARRAY[]::text[], '', '[1, 2]'),
    (4, 2, 900, 1234.56, 100, 3, ' Ärger 5% a\b ', '-0.12345', false, '2023-01-31', '2023-01-31 06:00:00',
        '2023-01-31 06:00:00+00', ARRAY[2], ARRAY['null'], 'a b', '{}'),
    (5, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
"""
"""PostgreSQL and DuckDB read this alike."""


class Verdict(StrEnum):
    SAME = "same"
    """Names and values have the same text, or both servers give an error."""
    EQUAL = "same value in another form"
    """A `numeric` or a float agrees to 14 digits, or JSON has other spaces or another key order."""
    REFUSED = "refused by dwd"
    DIFFERENT = "different"


@dataclass(frozen=True)
class Case:
    text: str
    values: list[Any]
    refused: bool


@dataclass(frozen=True)
class Answer:
    names: list[str]
    oids: list[int]
    rows: list[list[str | None]]


def cases() -> list[Case]:
    found = []
    for line in Path(__file__).with_suffix(".sql").read_text().splitlines():
        if line and not line.startswith("--"):
            text, _, values = line.removesuffix(" -- refused").partition(" -- with ")
            if not text.startswith(("select ", "with ", "values ")):
                text = f"select {text} from t order by t.id"
            found.append(Case(text, json.loads(values or "[]"), line.endswith(" -- refused")))
    return found


def table_as_parquet() -> bytes:
    with tempfile.TemporaryDirectory() as folder, duckdb.connect() as connection:
        connection.execute(TABLE).table("t").write_parquet(f"{folder}/t.parquet")
        return Path(folder, "t.parquet").read_bytes()


def verdict(right: Answer | str, got: Answer | str) -> Verdict:
    """Compares dwd's answer with PostgreSQL's. A string is the message of an error."""
    if isinstance(got, str):
        return Verdict.SAME if isinstance(right, str) else Verdict.REFUSED
    if isinstance(right, str) or _shape(right) != _shape(got):
        return Verdict.DIFFERENT
    if right.rows == got.rows:
        return Verdict.SAME
    rows = zip(right.rows, got.rows, strict=True)
    equal = all(_equal(*cells) for one, other in rows for cells in zip(right.oids, one, other, strict=True))
    return Verdict.EQUAL if equal else Verdict.DIFFERENT


def _shape(answer: Answer) -> object:
    """Types count by their category, such as number, string or array."""
    return answer.names, len(answer.rows), [BY_OID.get(oid, TEXT).category for oid in answer.oids]


def _equal(oid: int, right: str | None, got: str | None) -> bool:
    if right is None or got is None or right == got:
        return right == got
    kind = BY_OID.get(oid, TEXT).name
    if kind in {"json", "jsonb"}:
        return bool(json.loads(right, parse_float=Decimal) == json.loads(got, parse_float=Decimal))
    if kind == "_numeric" and right.count(",") == got.count(","):
        pairs = zip(right[1:-1].split(","), got[1:-1].split(","), strict=True)
        return all(_equal(BY_NAME["numeric"].oid, *pair) for pair in pairs)
    return kind in {"numeric", "float4", "float8"} and math.isclose(
        float(right), float(got), rel_tol=1e-13 if kind == "numeric" else 1e-14
    )
