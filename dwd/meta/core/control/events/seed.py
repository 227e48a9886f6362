"""Begins the history with what the rows of control still tell of the time before it."""

from __future__ import annotations

from dwd.base import subjects
from dwd.base.ids import Stamp, stamp_ms
from dwd.meta.core.control.events import table
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.tx import Tx, has_table


def upgrade(tx: Tx) -> None:
    """Makes the tables of control; shards have none."""
    if not has_table(tx, "jobs"):
        return
    table.create(tx)
    past: list[tuple[Stamp, RecordEvent]] = []
    for name, created in tx.rows("SELECT name, created FROM cluster"):
        past.append((created, RecordEvent(kind="cluster.created", text=f"Cluster {name} was created")))
    nodes = tx.rows("SELECT name, joined, liveness, liveness_since FROM nodes ORDER BY node")
    for name, joined, liveness, since in nodes:
        about = (subjects.node(name),)
        past.append((joined, RecordEvent(kind="node.joined", text=f"{name} joined the cluster", about=about)))
        if liveness == Liveness.DOWN:
            text = f"{name} stopped answering"
            past.append((since, RecordEvent(kind="node.down", text=text, about=about, severity=Severity.WARNING)))
    for stamp, event in sorted(past, key=lambda one: one[0]):
        table.append(tx, event, stamp_ms(stamp))
