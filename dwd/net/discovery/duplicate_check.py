"""Checks at startup, before the node takes part in anything, that no other daemon uses its identity.

A copied directory or a cloned machine runs the same node twice. Peers would believe each in turn: addresses, replicas
and fragments would switch every few seconds, and each copy would lack the other's writes.

Hazard: only this node's earlier addresses are probed. A copy that runs anywhere else is not detected.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from dwd.base.errors import Conflict, DwError
from dwd.base.ids import NodeId, hex_id
from dwd.net.discovery.core.hints import Hint
from dwd.net.discovery.ports import Gossip

ASK_SECONDS = 2.0
_FIRST_INCARNATION = 1
"""Any value will do, because a node ignores an address that it announces to itself."""


async def require_no_duplicate(telling: Gossip, node: NodeId, places: Iterable[str]) -> None:
    """Raises Conflict when another daemon answers at one of `places` under this node's own certificate. Call it
    before this one listens.
    """
    asked = sorted(set(places))
    answers = await asyncio.gather(*(_is_there(telling, node, place) for place in asked))
    for place, is_there in zip(asked, answers, strict=True):
        if is_there:
            raise Conflict(
                "node.runs_elsewhere",
                f"node {hex_id(node)} runs already, at {place}: this is a copy of its identity",
                hint="one daemon a node: stop that one if it shall move here; for a further node `dwd join` with empty"
                " directories",
            )


async def _is_there(telling: Gossip, node: NodeId, place: str) -> bool:
    own = Hint(node=node, address=place, incarnation=_FIRST_INCARNATION)
    try:
        _ = await telling.tell(own, node, place, seconds=ASK_SECONDS)
    except DwError:
        return False
    return True
