"""Keeps events: from version 15 of control on."""

from __future__ import annotations

from dwd.meta.core.tx import Tx, has_table

VERSION = 15
_TABLE = """
CREATE TABLE events (
    event INTEGER PRIMARY KEY,
    unix_ms INTEGER NOT NULL,
    kind TEXT NOT NULL,
    text TEXT NOT NULL,
    cause INTEGER NOT NULL
) STRICT
"""


def upgrade(tx: Tx) -> None:
    """Makes the table of control; shards have none."""
    if has_table(tx, "jobs"):
        tx.run(_TABLE)
