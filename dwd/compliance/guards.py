"""Tells from memory which frameworks are enabled, in the daemon and in gateway workers."""

from __future__ import annotations

from dwd.compliance.core.switches import Switches
from dwd.meta.core.control.queries import Topology
from dwd.meta.view import ControlView

_last: list[tuple[Topology | None, Switches]] = [(None, Switches({}))]


def switches_of(view: ControlView) -> Switches:
    """Returns the same object until the topology changes. A node without a copy of control has nothing enabled."""
    topology = view.topology_or_none()
    if topology is not _last[0][0]:
        _last[0] = topology, Switches({row.name: row.value for row in topology.settings} if topology else {})
    return _last[0][1]


def is_under_a_framework(view: ControlView, bucket: str) -> bool:
    return bool(switches_of(view).guard(bucket))
