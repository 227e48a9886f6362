"""Damages and scans a real replica's database."""

import sqlite3
from pathlib import Path

from tests.support.daemons.harness import Cluster

SHARD = 1
FLIPPED = "00000000000000000000000000000000"


def database(cluster: Cluster, name: str) -> Path:
    folder = cluster.data(name) / "groups" / f"group-{SHARD:016x}"
    return folder / (folder / "CURRENT").read_text().strip() / "state.db"


def etags(cluster: Cluster, name: str) -> set[str]:
    connection = sqlite3.connect(f"file:{database(cluster, name)}?mode=ro", uri=True, timeout=10)
    try:
        return {row[0] for row in connection.execute("SELECT etag FROM objects")}
    finally:
        connection.close()


def flip_row(cluster: Cluster, name: str) -> None:
    connection = sqlite3.connect(database(cluster, name), timeout=10)
    with connection:
        changed = connection.execute("UPDATE objects SET etag = ? WHERE key = ?", (FLIPPED, b"k1")).rowcount
    connection.close()
    assert changed == 1
    assert FLIPPED in etags(cluster, name)


def scan(cluster: Cluster, name: str) -> None:
    """Now: an operator's pause and resume."""
    for turn in ("--pause", "--resume"):
        cluster.dwctl("worker", "set", "meta.scan", turn, "--node", name).good()
