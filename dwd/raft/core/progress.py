"""Tracks a peer's replication progress, and limits how much the leader sends to it.

Invariants: `match` < `next`. In the state PROBE, at most one Append is in flight. In REPLICATE, Appends are pipelined
up to the configured limits. In SNAPSHOT, none is sent.
Source: Ongaro & Ousterhout 2014, figure 2 (nextIndex, matchIndex); thesis 10.2.1 (pipelining).
"""

from collections import deque

from dwd.base.ids import LogIndex
from dwd.raft.core.options import NodeOptions
from dwd.raft.core.status import ProgressState

STALLED_ROUNDS_MAX = 2
"""An Append counts as lost once the peer has answered heartbeats, but no Append, in more than this many ticks.

Ticks are counted instead of replies, because reads cause many replies per tick.
"""


class Progress:
    __slots__ = (
        "acked_round",
        "awaited",
        "commit_sent",
        "due",
        "fetching",
        "inflight",
        "inflight_bytes",
        "match",
        "next",
        "overdue_ticks",
        "paused",
        "promised_round",
        "reading",
        "reluctant",
        "silent_ticks",
        "spared",
        "stall_due",
        "stalled_rounds",
        "state",
    )

    def __init__(self, following: LogIndex) -> None:
        self.match = LogIndex(0)
        self.next: LogIndex = following
        self.state = ProgressState.PROBE
        self.paused = False
        """A probe is in flight."""
        self.fetching = False
        """Entries for this peer are being read from the log store."""
        self.inflight: deque[tuple[LogIndex, int]] = deque()
        self.inflight_bytes = 0
        self.stalled_rounds = 0
        self.stall_due = False
        """Whether the next heartbeat reply may increase `stalled_rounds`. This allows one increase per tick."""
        self.commit_sent = LogIndex(0)
        self.acked_round = 0
        self.promised_round = 0
        """The last heartbeat round in which the peer promised not to vote for another candidate."""
        self.silent_ticks = 0
        """Ticks since the peer last replied."""
        self.reluctant = False
        """The peer reported that it should not lead for now."""
        self.spared = False
        """Whether appends to this peer may be delayed, because the last commit did not need it (`thrift.py`)."""
        self.reading = False
        """The peer requested a read in this heartbeat interval, so it needs entries promptly."""
        self.awaited = False
        """Whether a sole voter waits for this peer before it commits (`mirror.py`)."""
        self.due = LogIndex(following - 1)
        """The leader's last index at an earlier tick. A peer that keeps up has reached it by the next tick."""
        self.overdue_ticks = 0
        """How many ticks have found the peer short of `due`."""

    def is_responsive(self, options: NodeOptions) -> bool:
        """Returns whether the peer replied within the minimum election timeout.

        This uses a sliding window rather than a flag that each quorum check resets. Such a flag would make a healthy
        peer look silent until its next reply.
        """
        return self.silent_ticks <= options.election_ticks_min

    def mark_unresponsive(self, options: NodeOptions) -> None:
        """Marks the peer as unresponsive until it replies again."""
        self.silent_ticks = options.election_ticks_min + 1

    def may_send(self, options: NodeOptions) -> bool:
        if self.fetching or self.state is ProgressState.SNAPSHOT:
            return False
        if self.state is ProgressState.PROBE:
            return not self.paused
        return len(self.inflight) < options.inflight_messages_max and self.inflight_bytes < options.inflight_bytes_max

    def record_sent(self, last: LogIndex, size: int) -> None:
        """Records that an Append with entries up to `last` was sent."""
        if self.state is ProgressState.PROBE:
            self.paused = True
            return
        self.next = LogIndex(last + 1)
        self.inflight.append((last, size))
        self.inflight_bytes += size

    def record_ack(self, match: LogIndex) -> bool:
        """Records that the peer has the log up to `match`. Returns whether its match index advanced."""
        while self.inflight and self.inflight[0][0] <= match:
            self.inflight_bytes -= self.inflight.popleft()[1]
        self.stalled_rounds = 0
        if match <= self.match:
            return False
        self.match = match
        self.next = LogIndex(max(self.next, match + 1))
        return True

    def start_probing(self, following: int) -> None:
        """Switches to sending one Append at a time.

        The next index becomes `following`, or the match index plus one if that is higher.
        """
        self._switch_state(ProgressState.PROBE)
        self.next = LogIndex(max(following, self.match + 1))

    def start_pipelining(self) -> None:
        self._switch_state(ProgressState.REPLICATE)
        self.next = LogIndex(self.match + 1)

    def pause_for_snapshot(self) -> None:
        self._switch_state(ProgressState.SNAPSHOT)

    def reset_match(self) -> None:
        """Discards the peer's acknowledgments, because it may have lost its log tail."""
        self.match = LogIndex(0)
        self._switch_state(ProgressState.PROBE)

    def _switch_state(self, state: ProgressState) -> None:
        self.state = state
        self.paused = False
        self.fetching = False
        self.inflight.clear()
        self.inflight_bytes = 0
        self.stalled_rounds = 0
