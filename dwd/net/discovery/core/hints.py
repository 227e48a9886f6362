"""Chooses which address to use for each node, and selects the addresses to probe.

A node's *committed* address is the one stored in the control group, the Raft group for cluster-wide state. A *hint* is
an address that a node announces under its own certificate, and it overrides the committed address at once. Of two
hints, the one with the higher version number (incarnation) wins.

A *lead* is an address reported by a third party. It is only probed, and becomes a hint if the node answers there. So a
malicious member can falsify only its own address.

Invariants:
* each other known node has at most one hint and LEADS_MAX leads. Unknown nodes and this node have none;
* a stored hint is never replaced by one with a lower incarnation, unless a twin announced it;
* once the control group has committed a hint's address, any other address that it commits later replaces the hint.
"""

from collections.abc import Iterable, Mapping, Sequence

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId

LEADS_MAX = 3
ADDRESS_CHARS_MAX = 300
"""The maximum length of an address. It allows for a host name of 253 characters, a port and brackets."""
INCARNATION_MAX = (1 << 62) - 1
OUTBID_MAX = 1 << 45
"""The most that gossip may raise this node's incarnation, which is the version number of its announced address.

Incarnations are derived from Unix milliseconds, so this is about a thousand years. The limit keeps a lying member from
exhausting the numbers.
"""
ASKED_MAX = 32
"""The maximum number of addresses probed in one discovery round. The rest follow in later rounds."""


@frozen
class Hint:
    """The host:port that a node has announced for itself. A higher incarnation is newer."""

    node: NodeId
    address: str
    incarnation: int

    @property
    def sort_key(self) -> tuple[int, str]:
        """The sort key. The address breaks ties, so that all nodes choose the same hint."""
        return self.incarnation, self.address


def is_address(text: str) -> bool:
    """Returns whether `text` is a valid host:port for a node."""
    host, _, port = text.rpartition(":")
    if (
        not host
        or len(text) > ADDRESS_CHARS_MAX
        or not all(c.isascii() and (c.isalnum() or c in "._-:[]") for c in text)
    ):
        return False
    return port.isdecimal() and len(port) <= 5 and 0 < int(port) < 1 << 16


class Hints:
    """The known addresses of all nodes, as seen by the node `own`. Use it from one event loop."""

    def __init__(self, own: NodeId, remembered: Iterable[Hint] = ()) -> None:
        self._own = own
        self._committed: dict[NodeId, str] = {}
        self._hints = {hint.node: hint for hint in remembered if hint.node != own}
        self._confirmed: set[NodeId] = set()
        """The nodes whose announced address the control group has committed at some point."""
        self._leads: dict[NodeId, tuple[str, ...]] = {}

    def set_committed(self, committed: Mapping[NodeId, str]) -> None:
        """Sets the committed addresses. Until the control group is available, pass the last known ones."""
        self._committed = dict(committed)
        for node, hint in list(self._hints.items()):
            committed_address = committed.get(node)
            if committed_address == hint.address:
                self._confirmed.add(node)
            elif committed_address is None or node in self._confirmed:
                del self._hints[node]
                self._confirmed.discard(node)
        self._leads = {node: leads for node, leads in self._leads.items() if node in committed}

    def record_announcement(self, hint: Hint) -> bool:
        """Records an address that the node announced itself, and returns whether its address changed."""
        node = hint.node
        if node == self._own or node not in self._committed:
            return False
        known = self._hints.get(node)
        if known is not None and known.sort_key >= hint.sort_key:
            return False
        before = self.address(node)
        self._hints[node] = hint
        if self._committed[node] == hint.address:
            self._confirmed.add(node)
        else:
            self._confirmed.discard(node)
        return before != hint.address

    def forget_announcement(self, node: NodeId) -> None:
        """Drops the node's hint, so that any announcement replaces it. Use it when the hint came from a twin."""
        self._hints.pop(node, None)
        self._confirmed.discard(node)

    def add_reported_address(self, node: NodeId, address: str) -> None:
        """Records a third party's report that `node` is at `address`, to be tried next."""
        if node == self._own or node not in self._committed or address in self.list_addresses(node):
            return
        self._leads[node] = (address, *self._leads.get(node, ()))[:LEADS_MAX]

    def clear_reported_addresses(self) -> None:
        """Forgets the addresses reported by third parties, after they were tried. Correct ones are reported again."""
        self._leads.clear()

    def list_other_nodes(self) -> tuple[NodeId, ...]:
        """Returns the sorted IDs of all known nodes except this one."""
        return tuple(sorted(self._committed.keys() - {self._own}))

    def address(self, node: NodeId) -> str | None:
        """Returns the node's announced address, or else its committed one."""
        hint = self._hints.get(node)
        return self._committed.get(node) if hint is None else hint.address

    def list_addresses(self, node: NodeId) -> tuple[str, ...]:
        """Returns all possible addresses of the node, the likeliest first."""
        addresses = (self.address(node), self._committed.get(node), *self._leads.get(node, ()))
        return tuple(dict.fromkeys(address for address in addresses if address is not None))

    def list_ambiguous_nodes(self) -> tuple[NodeId, ...]:
        """Returns the nodes that have more than one possible address."""
        return tuple(node for node in self.list_other_nodes() if len(self.list_addresses(node)) > 1)

    def get_committed_address(self, node: NodeId) -> str | None:
        return self._committed.get(node)

    def list_hints(self) -> tuple[Hint, ...]:
        """Returns all hints for gossiping, sorted by node."""
        return tuple(self._hints[node] for node in sorted(self._hints))

    def list_uncommitted(self) -> tuple[Hint, ...]:
        """Returns the announced addresses that differ from the committed ones. These must survive a restart."""
        return tuple(hint for hint in self.list_hints() if self._committed.get(hint.node) != hint.address)


def build_own_hint(previous: Hint | None, node: NodeId, address: str, now_unix_ms: int) -> Hint:
    """Returns the address announcement that this node makes from now on.

    A new address gets a higher incarnation (version number), based on the previous one and on the clock. The number
    still rises if the clock went back or the previous hint was lost, but not if both happened.
    """
    if previous is not None and previous.address == address:
        return previous
    last_incarnation = 0 if previous is None else previous.incarnation
    return Hint(node=node, address=address, incarnation=_clamp_incarnation(max(last_incarnation + 1, now_unix_ms)))


def supersede_hint(own: Hint, heard: Hint) -> Hint:
    """Returns the address announcement that this node should make after hearing `heard`.

    If `heard` gives this node another address with an equal or higher incarnation, the result exceeds that incarnation.
    Otherwise, or if `heard` is ahead by more than OUTBID_MAX, `own` is returned.
    """
    ahead = heard.incarnation - own.incarnation
    if heard.node != own.node or heard.address == own.address or not 0 <= ahead <= OUTBID_MAX:
        return own
    return Hint(node=own.node, address=own.address, incarnation=_clamp_incarnation(heard.incarnation + 1))


def _clamp_incarnation(incarnation: int) -> int:
    return min(max(incarnation, 1), INCARNATION_MAX)


@frozen
class Candidate:
    """An address to try, and the node expected there. None accepts any node."""

    address: str
    node: NodeId | None


def list_address_candidates(hints: Hints, nodes: Iterable[NodeId], seeds: Sequence[str]) -> tuple[Candidate, ...]:
    """Returns every address where one of `nodes` may be, then the seeds that are not among them."""
    candidates = [Candidate(address=address, node=node) for node in nodes for address in hints.list_addresses(node)]
    taken = {candidate.address for candidate in candidates}
    candidates += [Candidate(address=seed, node=None) for seed in dict.fromkeys(seeds) if seed not in taken]
    return tuple(candidates)


def select_round_candidates(found: Sequence[Candidate], number: int) -> tuple[Candidate, ...]:
    """Returns the addresses to probe in round `number`. Rounds rotate through them, at most ASKED_MAX at a time."""
    if len(found) <= ASKED_MAX:
        return tuple(found)
    start = number * ASKED_MAX % len(found)
    return (*found[start:], *found[:start])[:ASKED_MAX]
