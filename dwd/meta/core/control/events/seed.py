"""Creates the cluster's event history, and fills it with the past events that existing tables still show.

These are the creation of the cluster, the joining of each node, and the failure of each node that is down.
"""

from dwd.base.ids import Stamp, stamp_ms
from dwd.meta.core.control.events import of_nodes, table
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.tx import Tx, has_table


def upgrade(tx: Tx) -> None:
    """Creates the event tables in the control Raft group, and adds past events. Does nothing in other groups."""
    if not has_table(tx, "jobs"):
        return
    table.create(tx)
    past: list[tuple[Stamp, RecordEvent]] = []
    for name, created in tx.rows("SELECT name, created FROM cluster"):
        past.append((created, RecordEvent(kind="cluster.created", text=f"Cluster {name} was created")))
    nodes = tx.rows("SELECT name, joined, liveness, liveness_since FROM nodes ORDER BY node")
    for name, joined, liveness, since in nodes:
        past.append((joined, of_nodes.node_joined_event(name)))
        if liveness == Liveness.DOWN:
            past.append((since, of_nodes.node_down_event(name)))
    for stamp, event in sorted(past, key=lambda pair: pair[0]):
        table.append(tx, event, stamp_ms(stamp))
