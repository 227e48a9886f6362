"""Finds diverged replicas by comparing the state hashes that they recorded at one checkpoint in the log.

A replica's hash is ignored if the replica is in quarantine, or if a scan of its database found corrupt rows.

A hash counts as correct if more than half of the voters that store data recorded it. Voters that did not answer count
toward the total, because they may have a different hash. If only two voters store data and they disagree, neither has a
majority. An operator must then decide which one is right. The same holds for a sole voter and its mirror, the only
learner, unless a scan finds the mirror corrupt.
"""

from collections import Counter
from collections.abc import Sequence

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, ReplicaId

MIRRORED = 2
"""The number of members of a group that has one voter and its mirror."""


@frozen
class StateReport:
    """A node's report about one replica at one checkpoint. `rot` describes any corruption that its scan found."""

    digest: bytes = b""
    """The state hash. It is empty if none has been recorded for the checkpoint."""
    rot: str = ""
    quarantined: str = ""


@frozen
class MemberReport:
    """A member that stores data. `said` is its report, or None if its node did not answer."""

    node: NodeId
    replica: ReplicaId
    votes: bool
    said: StateReport | None

    @property
    def sound(self) -> bool:
        """Whether the member reported a state hash, found no corruption and is not quarantined."""
        return self.said is not None and bool(self.said.digest) and not self.said.rot and not self.said.quarantined

    @property
    def is_behind(self) -> bool:
        """Whether the member responds but has not reached the checkpoint. Its hash may still make a majority."""
        return self.said is not None and not self.said.digest and not self.said.quarantined


@frozen
class DivergedReplica:
    node: NodeId
    replica: ReplicaId
    reason: str


@frozen
class StateComparison:
    """The result of comparing the replicas' state hashes.

    `right` lists the voters with the correct state, and is empty if no majority agrees. `disputed` then describes any
    disagreement or corruption.
    """

    right: tuple[NodeId, ...]
    wrong: tuple[DivergedReplica, ...]
    disputed: str
    complete: bool
    """Whether every member has reported a state hash or is quarantined. If true, asking again would add nothing."""


def compare_states(members: Sequence[MemberReport], index: int) -> StateComparison:
    """Compares the reports. `members` must include every member that stores data."""
    voters = [member for member in members if member.votes]
    counts = Counter(member.said.digest for member in voters if member.said is not None and member.sound)
    complete = all(m.said is not None and not m.is_behind for m in members)
    best, count = counts.most_common(1)[0] if counts else (b"", 0)
    if len(voters) == 1 and len(members) == MIRRORED and _do_sound_members_differ(members):
        disputed = (
            f"the only voter and its metadata mirror have different states at index {index}, and either may be correct"
        )
        return StateComparison(right=(), wrong=(), disputed=disputed, complete=complete)
    if 2 * count > len(voters):
        right = tuple(m.node for m in voters if m.sound and m.said is not None and m.said.digest == best)
        wrong = tuple(
            DivergedReplica(node=m.node, replica=m.replica, reason=reason)
            for m in members
            if m.said is not None and (reason := _describe_fault(m.said, best, index))
        )
        return StateComparison(right=right, wrong=wrong, disputed="", complete=complete)
    corrupt = [m for m in members if m.said is not None and m.said.rot and not m.said.quarantined]
    disputed = ""
    if corrupt or len(counts) > 1:
        finding = f"{len(counts)} different states at index {index}" if len(counts) > 1 else "corrupt rows"
        disputed = f"found {finding} among {len(voters)} data voters, and no majority agrees on the correct state"
    return StateComparison(right=(), wrong=(), disputed=disputed, complete=complete)


def _do_sound_members_differ(members: Sequence[MemberReport]) -> bool:
    return len({member.said.digest for member in members if member.said is not None and member.sound}) > 1


def _describe_fault(report: StateReport, majority_digest: bytes, index: int) -> str:
    """Returns why a replica is wrong, or an empty string if it is correct, has no hash yet or is quarantined."""
    if report.quarantined:
        return ""
    if report.rot:
        return report.rot
    if report.digest and report.digest != majority_digest:
        return f"the state at index {index} differs from the majority"
    return ""
