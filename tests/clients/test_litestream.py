"""Litestream: a SQLite database is replicated in several steps, and restored."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path

from tests.clients.cluster import S3, program, run

ROWS = "SELECT data FROM rows ORDER BY rowid"


def test_a_database_is_replicated_and_restored(s3: S3, bucket: str, tmp_path: Path) -> None:
    live, restored, config = tmp_path / "live.db", tmp_path / "restored.db", tmp_path / "litestream.yml"
    replica = {"url": f"s3://{bucket}/db", "endpoint": s3.endpoint, "region": s3.region}
    config.write_text(json.dumps({"dbs": [{"path": str(live), "replica": replica}]}))

    def litestream(verb: str, *words: str | Path) -> None:
        run(program("litestream"), verb, "-config", config, *words, environment=s3.environment)

    with closing(sqlite3.connect(live, isolation_level=None)) as database:
        database.executescript("PRAGMA journal_mode = wal; CREATE TABLE rows (data)")
        for size in (10, 12_000_000, 10):
            database.execute("INSERT INTO rows VALUES (randomblob(?))", (size,))
            litestream("replicate", "-once")
        litestream("restore", "-o", restored, live)
        with closing(sqlite3.connect(restored)) as copy:
            assert copy.execute(ROWS).fetchall() == database.execute(ROWS).fetchall()
