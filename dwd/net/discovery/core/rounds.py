"""Chooses the addresses to try in one round of discovery, so that a round is bounded and none is starved."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.net.discovery.core.hints import Hints

ASKED_MAX = 32
"""The most addresses in one round. The rest follow in later rounds."""


@frozen
class Candidate:
    """An address to try, and the node expected there. None accepts any node."""

    address: str
    node: NodeId | None


def places(hints: Hints, nodes: Iterable[NodeId], seeds: Sequence[str]) -> tuple[Candidate, ...]:
    """Returns every address where one of `nodes` may be, then the seeds that are not among them."""
    found = [Candidate(address=address, node=node) for node in nodes for address in hints.places(node)]
    taken = {place.address for place in found}
    found += [Candidate(address=seed, node=None) for seed in dict.fromkeys(seeds) if seed not in taken]
    return tuple(found)


def turn(found: Sequence[Candidate], number: int) -> tuple[Candidate, ...]:
    """Returns the addresses for round `number`: all if they are few, or else the next ASKED_MAX."""
    if len(found) <= ASKED_MAX:
        return tuple(found)
    start = number * ASKED_MAX % len(found)
    return (*found[start:], *found[:start])[:ASKED_MAX]
