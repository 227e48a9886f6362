"""Offline migrations that no release needs, with the populations that they run on."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Any

import apsw

from dwd.base.migrations import Scope
from dwd.base.releases import THIS_SERIES
from dwd.blocks.devices.volumes.index import FragmentIndex
from dwd.features.metrics.archive import Archive
from dwd.features.upgrade.offline.definitions import Batches, Reformatting, Way

NOW, NEXT = THIS_SERIES.version, THIS_SERIES.version + 1
JOURNAL = bytes(16)

ENDS = Reformatting(
    number=9001,
    name="ends-of-fragments",
    scope=Scope.DEVICE_INDEX,
    version=NEXT,
    format=3,
    forward=Way(
        prepare=("CREATE TABLE ends (block BLOB, idx INTEGER, at INTEGER CHECK (at > 0), PRIMARY KEY (block, idx))",),
        batches=Batches(
            keys="SELECT block FROM fragments WHERE block > ?1 ORDER BY block LIMIT ?2",
            change="INSERT INTO ends SELECT block, idx, offset + length FROM fragments "
            "WHERE block > ?1 AND block <= ?2",
        ),
        finish=("CREATE INDEX ends_in_order ON ends (at)",),
        verify="SELECT block FROM fragments LEFT JOIN ends USING (block, idx) WHERE at IS NOT offset + length LIMIT 1",
    ),
    backward=Way(finish=("DROP TABLE ends",), verify="SELECT 1 FROM sqlite_schema WHERE tbl_name = 'ends'"),
)
"""Its batches fail when one of them runs twice, and its verification fails when one is left out."""

PREFIXED = Reformatting(
    number=9002,
    name="prefixed-metrics",
    scope=Scope.ARCHIVE,
    version=NEXT,
    format=2,
    forward=Way(
        batches=Batches(
            keys="SELECT rowid FROM chunks WHERE rowid > ?1 ORDER BY rowid LIMIT ?2",
            change="UPDATE chunks SET metric = 'x.' || metric WHERE rowid > ?1 AND rowid <= ?2",
        ),
        verify="SELECT 1 FROM chunks WHERE metric NOT LIKE 'x.%' LIMIT 1",
    ),
    backward="Nobody wrote a way back.",
)


def populate_index(path: Path, rows: int) -> None:
    """Blocks have two fragments each, so that the key of the batches is not unique."""
    path.parent.mkdir(parents=True, exist_ok=True)
    FragmentIndex(str(path), JOURNAL).close()
    run(
        path,
        "WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i + 1 < ?) "
        "INSERT INTO fragments SELECT CAST(printf('%016d', i / 2) AS BLOB), i % 2, 1, i * 100, 10, 90 FROM n",
        rows,
    )


def populate_archive(path: Path, rows: int) -> None:
    with closing(Archive(path, on_evicted=lambda _: None)) as archive:
        archive.read_timeline()
    for row in range(rows):
        run(path, "INSERT INTO chunks (step, metric, start, bytes, chunk) VALUES (10, 'm', ?, 1, x'00')", row)


def run(path: Path, sql: str, *values: Any) -> list[Any]:
    with closing(apsw.Connection(str(path))) as db:
        db.pragma("synchronous", "OFF")
        return db.execute(sql, values).fetchall()


def dump(path: Path) -> dict[str, Any]:
    """Returns all that a database holds."""
    schema = run(path, "SELECT type, name, sql FROM sqlite_schema ORDER BY name")
    tables = {name: sorted(run(path, f'SELECT * FROM "{name}"')) for kind, name, _ in schema if kind == "table"}
    pragmas = {name: run(path, f"PRAGMA {name}") for name in ("user_version", "application_id", "journal_mode")}
    return {"schema": schema, **tables, **pragmas}
