"""The error of tables whose rows lie on each node."""

from __future__ import annotations

from collections.abc import Sequence

from dwd.base.errors import Unavailable
from dwd.base.units import first_few


def silent(nodes: Sequence[str]) -> Unavailable:
    """A sum without their rows would look like one over all nodes."""
    hint = f"start them, or go without their rows: add node <> '{nodes[0]}'"
    return Unavailable("sql.node_silent", f"rows lie on nodes that do not answer: {first_few(nodes)}", hint=hint)
