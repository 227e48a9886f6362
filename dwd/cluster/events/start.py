"""Reports that this node's daemon started. A brief restart leaves no other trace in the control group."""

from __future__ import annotations

from dwd.base import subjects
from dwd.base.ids import NodeId
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.queries import Topology


class Start:
    """A `Source` of one event. `boot` is a number that no other start of this node has."""

    def __init__(self, *, node: NodeId, version: str, boot: int) -> None:
        self._node, self._version, self._boot = node, version, boot
        self._told = False

    def look(self, now: float) -> None:
        """There is nothing to wait for."""

    def take(self, now: float, topology: Topology) -> RecordEvent | None:  # noqa: ARG002 - it is due at once
        row = None if self._told else topology.node(self._node)
        if row is None:
            return None
        self._told = True
        return RecordEvent(
            kind="node.started",
            text=f"{row.name} started dwd {self._version}",
            about=(subjects.node(row.name),),
            key=f"start/{self._node}/{self._boot}",
        )
