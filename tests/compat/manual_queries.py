"""Finds the SQL examples in a release's manual, and asks them of a cluster that has the data they name."""

from __future__ import annotations

import io
import json
import re
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import Any

import psycopg
import pyarrow as pa
import pyarrow.parquet as pq

from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster

Example = tuple[str, ...]
"""The text of a query, and then its parameters as dwctl takes them."""

PARAMETERS = {
    "bucket": "bucket=photos",
    "keys": "keys:text[]=cat,dog",
    "last_year": "last_year=sales/2025.csv",
    "least": "least:int=4",
    "most": "most:int=10",
    "pattern": "pattern=lake/orders/*.parquet",
    "prefix": "prefix=c",
    "sort": "sort=size",
    "this_year": "this_year=sales/2026.csv",
}
GRAFANA_MACROS = {
    "$__timeGroupAlias(time, '1h')": 'floor(extract(epoch from time) / 3600) * 3600 AS "time"',
    "$__timeFilter(time)": "time BETWEEN '2020-01-01T00:00:00Z' AND '2100-01-01T00:00:00Z'",
}
DIALECT_EXAMPLE = ("select 7 / 2 as Half, count(*)",)
"""The manuals give this one in prose."""
_CHANGING_ROWS = re.compile(r"show tables|from (audit|events|ledger|metrics|slo)\b", re.IGNORECASE)


def record_answers(source: Path, root: Path) -> list[dict[str, Any]]:
    """Returns what the release in `source` answers. Examples that show a refusal are printed and left out."""
    records = []
    with start_cluster(root, source) as cluster:
        for example in dict.fromkeys([DIALECT_EXAMPLE, *find_examples(source)]):
            for client in ("dwctl",) if example[1:] else ("dwctl", "postgres"):
                answer = ask(cluster, client, example)
                if "error" in answer:
                    sys.stderr.write(f"not kept for {client}: {example[0]}: {answer['error']}\n")
                else:
                    records.append({"client": client, "example": example, "answer": answer})
    return records


def find_examples(source: Path) -> Iterator[Example]:
    for page in sorted(source.glob("docs/**/*.md")):
        text = page.read_text().replace("\\\n", "")
        for macro, expansion in GRAFANA_MACROS.items():
            text = text.replace(macro, expansion)
        for block in re.findall(r"```sql\n(.*?)\n```", text, re.DOTALL):
            yield (block, *(PARAMETERS[name] for name in sorted(set(re.findall(r"\$(\w+)", block)))))
        for line in re.findall(r"""^\$ (?:dwctl sql|psql .*?-c) (['"]\w.*)""", text, re.MULTILINE):
            query, *words = shlex.split(line)
            yield (query, *(value for flag, value in pairwise(words) if flag == "-p"))


@contextmanager
def start_cluster(root: Path, source: Path | None = None) -> Iterator[Cluster]:
    cluster = Cluster(root, 1)
    cluster.source, cluster.options = source, ("--sql",)
    try:
        _store_data(cluster.up())
        yield cluster
    finally:
        cluster.down()


def ask(cluster: Cluster, client: str, example: Example) -> dict[str, Any]:
    """Returns the error, or the columns and any rows that do not depend on the moment."""
    answer = _ask_dwctl(cluster, example) if client == "dwctl" else _ask_postgres(cluster, example[0])
    rows = [json.dumps(row, default=str) for row in answer.pop("rows", ())]
    if not _CHANGING_ROWS.search(example[0]):
        answer["rows"] = rows if "order by" in example[0].lower() else sorted(rows)
    return answer


def _ask_dwctl(cluster: Cluster, example: Example) -> dict[str, Any]:
    ran = cluster.dwctl("sql", example[0], *(word for value in example[1:] for word in ("-p", value)))
    if ran.code:
        return {"error": ran.err or ran.out}
    return {"columns": [[column["name"], column["type"]] for column in ran.json["columns"]], "rows": ran.json["rows"]}


def _ask_postgres(cluster: Cluster, text: str) -> dict[str, Any]:
    key, uri = cluster.document["s3"], f"postgresql://{cluster.node('n1')['sql']}/dwd"
    with psycopg.connect(uri, user=key["access_key"], password=key["secret_key"], autocommit=True) as connection:
        try:
            cursor = connection.execute(text.encode())
        except psycopg.Error as error:
            return {"error": str(error)}
        columns = [[column.name, column.type_code] for column in cursor.description or ()]
        return {"columns": columns, "rows": cursor.fetchall()}


def _store_data(cluster: Cluster) -> None:
    """The kept answers depend on these objects and their sizes, so they never change."""
    orders = _encode_orders()
    objects = {
        "lake/orders/1.parquet": orders,
        "lake/pyarrow/year=2024/1.parquet": orders,
        "lake/pyarrow/year=2025/1.parquet": orders,
        "lake/sales/day=1/1.csv": b"city,price\nBonn,1.5\nOslo,2.25\n",
        "lake/sales/day=2/1.csv": b"city,price\nBonn,4.5\n",
        "photos/cat": b"cat",
        "photos/dog": b"a dog",
        "sales/2025.csv": b"day;price\n2025-03-01;3\n",
        "sales/2026.csv": b"day;price\n2026-03-01;4\n",
        "sales/2026/month=1/1.parquet": orders,
        "sales/2026/month=2/1.parquet": orders,
        "sales/2026/month=3/1.parquet": orders,
    }
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"], read_seconds=60)
    for bucket in ("lake", "photos", "sales"):
        s3.create_bucket(Bucket=bucket)
    for path, body in objects.items():
        bucket, _, key = path.partition("/")
        s3.put_object(Bucket=bucket, Key=key, Body=body, Tagging="keep=forever")
    for name, pattern in (("orders", "lake/orders/*.parquet"), ("sales", "lake/sales/**/*.csv")):
        cluster.dwctl("sql", "table", "create", name, pattern).good()


def _encode_orders() -> bytes:
    """Pads the file before its footer, so that every version of pyarrow gives the same size."""
    columns = {"id": [1, 2, 2000], "country": ["DE", "NO", "DE"], "price": [1.5, 2.25, 4.0], "cents": [150, 225, 400]}
    pq.write_table(pa.table(columns), buffer := io.BytesIO())
    content = buffer.getvalue()
    footer_bytes = 8 + int.from_bytes(content[-8:-4], "little")
    return content[:-footer_bytes].ljust(8192 - footer_bytes, b"\0") + content[-footer_bytes:]
