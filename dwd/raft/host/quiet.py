"""Stops the timer ticks that drive Raft while the whole cluster is idle, and resumes them on activity.

A cluster whose ticks are stopped is called quiet. Its nodes only exchange periodic heartbeats (`Beat`) with the leader
of the control group, which is the Raft group for cluster-wide state. That node is called the control leader below. Each
exchange is called a pulse, and replaces many ticks.

    control leader                 every other node
      │◄── Beat(IDLE) ───────────────│  nothing has happened here for an election timeout
      │─── Beat(QUIET), heartbeats ─►│  all are idle: this pulse replaces the ticks, once a second
      │◄── Beat(QUIET), replies ─────│
      │◄── Beat(ACTIVE) ─────────────│  a request, a fault or a missed pulse: everybody ticks again

The control leader notices if any node fails, so the other nodes need not send Beats to each other. A cluster never
becomes quiet while a node is down, or while learners forward the log through a relay tree.

Invariants:

* Pulses affect only timeouts. With lease reads, a follower's timers never run faster than they would with ticks.
* A node stays quiet only while pulses keep arriving, and the control leader only while all nodes answer. A lost Beat
  therefore resumes ticks.
* A node that misses a pulse gets two more heartbeat intervals to answer before any election starts. The delay may have
  been a pause of the local process.
"""

from collections.abc import Collection, Mapping
from math import inf

from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.raft.host.hibernation import Hibernation
from dwd.raft.host.leadership import NO_NODE
from dwd.raft.host.replica import Replica
from dwd.raft.options import HostOptions
from dwd.raft.transport import Activity, Beat
from dwd.runtime.pulse import Pulse

PULSE_SECONDS_MAX = 1.0
"""The longest interval between heartbeats in an idle cluster.

Callers of `Host.last_contact` expect to hear from a live node at least this often.
"""
GRACE_HEARTBEATS = 2
"""How many heartbeat intervals an idle node waits for something overdue before it resumes ticks.

This applies to a pulse, to the reply to a pulse, and to a read of the control group.
"""


class QuietMode:
    """Switches a node between regular ticks and pulses, the infrequent heartbeats of an idle cluster.

    The engine reports events to this object. While ticks are stopped, the engine calls `check_pulse_or_resume` on each
    iteration and at `deadline`. Times are monotonic.
    """

    def __init__(
        self, node: NodeId, replicas: Mapping[GroupId, Replica], hibernation: Hibernation, options: HostOptions
    ) -> None:
        self.pulse = Pulse()
        self._node, self._replicas, self._hibernation, self._options = node, replicas, hibernation, options
        self._tick_seconds = options.tick_ms / 1000
        self._pulse_seconds = min(PULSE_SECONDS_MAX, options.election_ticks * self._tick_seconds)
        self._grace_seconds = GRACE_HEARTBEATS * options.heartbeat_ticks * self._tick_seconds
        self._is_enabled = options.hibernate_seconds > 0 and self._grace_seconds < self._pulse_seconds
        self._idle_ticks = 0
        self._idle_nodes: set[NodeId] = set()
        """The nodes that have reported no activity since the last pulse, or since this node became idle."""
        self._leader = NO_NODE
        self.partners: set[NodeId] = set()
        """The nodes that exchange pulses with this node.

        On the control group's leader, these are all other nodes. On any other node, the only partner is that leader.
        """
        self._is_pulse_received = False
        self.ticked_at = -inf
        self._reading_since = inf

    def resume(self, late: Collection[NodeId] = (), *, seconds: float = 0) -> None:
        """Resumes ticks for at least an election timeout plus `seconds`. `late` lists nodes that missed a pulse."""
        was_idle, self._idle_ticks = self._is_idle(), min(self._idle_ticks, -int(seconds / self._tick_seconds))
        if was_idle:
            self._idle_nodes.clear()
            self._is_pulse_received = self.pulse.is_quiet = False
            self._reading_since = inf
            self._hibernation.send_beats(self.partners | self._hibernation.peers(), Activity.ACTIVE, late)
            self.pulse.fire()

    def tick(self, now: float, awake: Collection[Replica]) -> None:
        """Counts an ordinary tick, and sends the node heartbeats that are due."""
        if self._is_enabled and all(map(self._is_steady, awake)) and self._refresh_partners():
            self._idle_ticks += 1
        else:
            self.resume()
        self.ticked_at = now
        is_idle = self._is_idle()
        if is_idle and self._leader == self._node and self.partners <= self._idle_nodes:
            self.pulse.is_quiet = True
            _ = self.send_pulse(now)
        elif self._hibernation.are_beats_due():
            nodes = self._hibernation.peers() | (self.partners if is_idle else set())
            self._hibernation.send_beats(nodes, Activity.IDLE if is_idle else Activity.ACTIVE)

    def receive(self, node: NodeId, beat: Beat) -> None:
        is_pulse = beat.activity is Activity.QUIET and node == self._leader
        if is_pulse and not self.pulse.is_quiet and not all(map(self._is_steady, self._replicas.values())):
            self.resume()
        if is_pulse and self._is_idle():
            self._is_pulse_received = self.pulse.is_quiet = True
        elif is_pulse:
            self._hibernation.send_beats({node}, Activity.ACTIVE)
        elif beat.activity is Activity.ACTIVE or node == self._leader:
            self._idle_nodes.discard(node)
            if self.pulse.is_quiet:
                self.resume(beat.late)
                self._mark_late_nodes_silent(beat.late)
        elif self._is_idle():
            self._idle_nodes.add(node)

    def resume_if_needed(self, replica: Replica, now: float) -> None:
        """Resumes ticks if a replica that just ran needs them. Control group reads work without ticks."""
        if not self._is_steady(replica):
            self.resume()
        elif replica.group == CONTROL_GROUP:
            self._reading_since = min(self._reading_since, now) if len(replica.reads) else inf

    def deadline(self) -> float:
        return min(self._pulse_deadline(), self._reading_since + self._grace_seconds)

    def check_pulse_or_resume(self, now: float) -> bool:
        """Returns whether to send a pulse now. If anything is overdue, it resumes ticks instead."""
        if self._is_pulse_received:
            return True
        if now < self.deadline():
            return False
        if not self._pulse_deadline() <= now < self.deadline() + self._grace_seconds:  # a slow read, or a local pause
            self.resume()
        elif late := self.partners - self._idle_nodes:
            self.resume(late)
            self._mark_late_nodes_silent(late)
        return self.pulse.is_quiet

    def send_pulse(self, now: float) -> int:
        """Sends the pulse, or the reply to the leader's pulse. Returns how many ticks the pulse replaces."""
        ticks = int(min(now - self.ticked_at, self._pulse_seconds) / self._tick_seconds)
        self.ticked_at, self._is_pulse_received = now, False
        self._idle_nodes.clear()
        self._hibernation.send_beats(self.partners, Activity.QUIET)
        return ticks

    def _pulse_deadline(self) -> float:
        if self._leader != self._node:
            return self.ticked_at + self._pulse_seconds + self._grace_seconds
        return self.ticked_at + (self._pulse_seconds if self.partners <= self._idle_nodes else self._grace_seconds)

    def _is_idle(self) -> bool:
        return self._idle_ticks >= self._options.election_ticks

    def _is_steady(self, replica: Replica) -> bool:
        if replica.dormant:
            return True
        if replica.group != CONTROL_GROUP and (replica.used_at >= self.ticked_at or len(replica.reads)):
            return False
        is_impaired = replica.quarantined is not None or replica.absent or replica.get_write_error() is not None
        return not (is_impaired or replica.proposals.has_waiting()) and replica.core.is_steady()

    def _refresh_partners(self) -> bool:
        """Updates `partners`, and returns whether pulses could replace ticks.

        The control group's leader must be unchanged, and must watch every node that shares a hibernating group with
        this node. Those nodes must also have been heard from recently, and agree on which groups hibernate.
        """
        control = self._replicas.get(CONTROL_GROUP)
        if control is None or control.dormant:
            return False
        others = {member.node for member in control.configurations[-1][1].members} - {self._node}
        previous, self._leader = self._leader, control.leadership.node
        self.partners = others if self._leader == self._node else others & {self._leader}
        return previous == self._leader != NO_NODE and self._hibernation.are_peers_in_sync(others)

    def _mark_late_nodes_silent(self, late: Collection[NodeId]) -> None:
        """Advances the failure timeouts for the `late` nodes by the ticks skipped since the last heartbeat exchange.

        Does nothing if lease reads are enabled, because an earlier election could violate the leader's lease.
        """
        if self._options.lease_reads:
            return
        ticks = round((self._pulse_seconds - self._grace_seconds) / self._tick_seconds)
        # Without the control leader, no peer is known to be alive.
        self._hibernation.mark_nodes_silent(self._hibernation.peers() if self._leader in late else late, ticks)
        for replica in self._replicas.values():
            if not replica.dormant and replica.leadership.node in late:
                replica.core.record_leader_silence(ticks)
