"""Chooses between *twins*: two running daemons with one node's identity, as after a virtual machine was copied.

Every peer applies the same rule to what the twins say about themselves, so all peers talk to the same one. Only the
address that the control group has committed ends the matter, because all nodes agree on that address.
"""

from enum import Enum

from dwd.base.frozen import frozen


@frozen
class Claimant:
    """A running daemon, as it describes itself.

    `instance` is a random number that each daemon draws when it starts. `is_committed` is whether the daemon's own copy
    of the control state has its address. That copy may be stale.
    """

    instance: int
    address: str
    incarnation: int
    is_committed: bool


class Ruling(Enum):
    ACCEPT = "accept"
    """The newcomer replaces the holder."""
    IGNORE = "ignore"
    """The holder stays for now."""
    EXCLUDE = "exclude"
    """The holder has the node's address for certain, and the newcomer must stop."""


def judge_newcomer(newcomer: Claimant, holder: Claimant, committed_address: str | None) -> Ruling:
    """Decides whether a peer turns from `holder`, the twin that it talks to, to `newcomer`.

    `committed_address` is None unless the peer is in contact with the control group's leader.
    """
    if holder.address in {committed_address, newcomer.address}:
        return Ruling.EXCLUDE
    if newcomer.address == committed_address or _rank(newcomer) > _rank(holder):
        return Ruling.ACCEPT
    return Ruling.IGNORE


def _rank(claimant: Claimant) -> tuple[bool, int, str]:
    return claimant.is_committed, claimant.incarnation, claimant.address
