"""Turns what an operator asks for into subjects and kinds of events. A misspelt name is an error, not an empty page."""

from __future__ import annotations

import re
from collections.abc import Sequence

from dwd.base import subjects
from dwd.base.errors import InvalidArgument
from dwd.base.ids import hex_id, parse_hex_id
from dwd.base.short_ids import chosen_id
from dwd.meta.core.control.events import table
from dwd.meta.core.control.queries import Topology

_WHOLE_ID = re.compile(r"[0-9a-f]{16}")


def node_subject(topology: Topology, wanted: str) -> str:
    """Finds a node by name or id, also one that was removed. Raises NotFound, InvalidArgument."""
    names = {hex_id(row.node): row.name for row in topology.removed}
    names |= {hex_id(row.node): row.name for row in topology.nodes}
    if wanted in names.values():
        return subjects.node(wanted)
    return subjects.node(names[chosen_id(wanted, names, what="node", see="dwctl node list")])


def device_subject(topology: Topology, wanted: str) -> str:
    """A device that went with its node is found by its whole id. Raises NotFound, InvalidArgument."""
    if _WHOLE_ID.fullmatch(wanted) is None:
        known = {hex_id(row.device): "" for row in topology.devices}
        wanted = chosen_id(wanted, known, what="device", see="dwctl device list")
    return subjects.device(parse_hex_id(wanted))


def checked_kinds(kinds: Sequence[str]) -> tuple[str, ...]:
    """Raises InvalidArgument."""
    if len(kinds) > table.KINDS_MAX or not all(table.is_kind(kind) for kind in kinds):
        raise InvalidArgument(
            "event.kind",
            f"name up to {table.KINDS_MAX} kinds, each of words with dots between them",
            hint="kinds look like node.down, and node stands for all that begin so",
        )
    return tuple(kinds)
