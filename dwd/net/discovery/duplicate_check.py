"""Checks at startup, before the node takes part in anything, that no other daemon uses its identity.

Copying a node's directory, or cloning its machine, can start the same node twice. This daemon probes its own earlier
addresses, and its peers probe the addresses that they know. Twins that both pass this check, because they start at the
same time or cannot reach the peers, are told apart later (`dwd.net.discovery.core.twins`).
"""

from collections.abc import Iterable

from dwd.base.errors import Conflict
from dwd.base.ids import NodeId, hex_id
from dwd.net.discovery.core.hints import Hint
from dwd.net.discovery.ports import Gossip
from dwd.runtime.concurrency import fan_out

ASK_SECONDS = 2.0
RUNS_ELSEWHERE = "node.runs_elsewhere"
_FIRST_INCARNATION = 1
"""The address version number sent in probes. Any value works, because a node ignores announcements with its own ID."""


async def require_no_duplicate(telling: Gossip, node: NodeId, places: Iterable[str]) -> None:
    """Raises Conflict if another daemon answers with this node's certificate at one of the addresses in `places`.

    Call it before this daemon starts listening.
    """

    async def probe(address: str) -> object:
        own = Hint(node=node, address=address, incarnation=_FIRST_INCARNATION)
        return await telling.tell(own, node, address, seconds=ASK_SECONDS)

    if answered := await fan_out(sorted(set(places)), probe):
        raise build_twin_error(node, min(answered))


def build_twin_error(node: NodeId, address: str) -> Conflict:
    return Conflict(
        RUNS_ELSEWHERE,
        f"node {hex_id(node)} is already running at {address}; this machine has a copy of its identity",
        hint="to move the node here, stop the other daemon; to add a node, run `dwd join` with empty directories",
        address=address,
    )
