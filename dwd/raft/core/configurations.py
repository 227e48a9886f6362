"""Tracks the membership configurations in a Raft log. The newest one is in effect, even before it is committed.

Source: Ongaro's thesis 4.1. A server uses the latest configuration in its log. If that entry is truncated, the server
reverts to the previous configuration.
"""

from collections.abc import Iterable

from dwd.base.errors import InvariantViolation
from dwd.base.ids import LogIndex, ReplicaId
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.quorum import Half
from dwd.raft.core.types import Configuration, Entry, EntryKind, Member, MemberRole


def list_voter_sets(configuration: Configuration) -> tuple[Half, ...]:
    """Returns the voter sets that each need a majority: one normally, two in a joint configuration (thesis 4.3)."""
    incoming = tuple(m.replica for m in configuration.voters())
    return (incoming, configuration.outgoing) if configuration.is_joint else (incoming,)


class Configurations:
    __slots__ = ("_history", "current", "halves", "index", "members", "voters", "witnesses")

    def __init__(self, index: LogIndex, configuration: Configuration) -> None:
        self._history: list[tuple[LogIndex, Configuration]] = [(index, configuration)]
        self._activate_newest()

    def _activate_newest(self) -> None:
        self.index, self.current = self._history[-1]
        """`index` is the position of the entry or snapshot that set the current configuration."""
        self.halves = list_voter_sets(self.current)
        self.voters: tuple[ReplicaId, ...] = tuple(sorted({voter for half in self.halves for voter in half}))
        """The IDs of all voters. A joint configuration includes both the old and the new voters."""
        self.witnesses: frozenset[ReplicaId] = frozenset(
            m.replica for m in self.current.members if m.role is MemberRole.WITNESS
        )
        self.members: frozenset[ReplicaId] = frozenset(m.replica for m in self.current.members)

    def record_appended(self, entries: Iterable[Entry]) -> None:
        """Records the configurations among newly appended entries."""
        for entry in entries:
            if entry.kind is EntryKind.CONFIGURATION:
                self._history.append((entry.index, decode_configuration(entry.payload)))
                self._activate_newest()

    def truncate_after(self, index: int) -> None:
        """Reverts to the configuration that was in effect at `index`."""
        if self.index <= index:
            return
        while self._history[-1][0] > index:
            if len(self._history) == 1:
                raise InvariantViolation("a committed configuration would be rolled back", index=index)
            self._history.pop()
        self._activate_newest()

    def find_candidate(self, replica: ReplicaId, commit: int) -> Member | None:
        """Returns the member record of `replica` if it is in any voter set and may therefore campaign.

        Until the current configuration is committed, voters of the previous one may also campaign. A leader that
        removed itself may be the only replica with that entry (thesis 4.2.2).
        """
        recent = self._history[-2:] if self.index > commit else self._history[-1:]
        for _, configuration in reversed(recent):
            if any(replica in half for half in list_voter_sets(configuration)):
                return configuration.find(replica)
        return None

    def discard_superseded(self, commit: int) -> None:
        """Discards configurations older than the newest committed one, since no rollback can restore them."""
        while len(self._history) > 1 and self._history[1][0] <= commit:
            del self._history[0]

    def list_between(self, after: int, upto: int) -> tuple[tuple[LogIndex, Configuration], ...]:
        """Returns the configurations set by entries in (after, upto], except those `discard_superseded` removed."""
        return tuple(record for record in self._history if after < record[0] <= upto)

    def reset(self, index: LogIndex, configuration: Configuration) -> None:
        self._history = [(index, configuration)]
        self._activate_newest()
