"""Hibernates idle Raft groups, which stops their timer ticks and heartbeats and closes their state machines.

The leader asks the members for consent with a `Nap` message. While the group hibernates, its nodes exchange node-level
heartbeats (`Beat`) instead, unless the whole cluster is idle (`quiet.py`). One Beat per heartbeat interval covers all
groups that two nodes share. It carries a digest of the hibernating groups that its sender leads.

    leader                      members
      │── Nap(term, index) ──────►│  is the log at the same position?
      │◄── NapReply(agreed) ──────│  if so, the member hibernates
      hibernates once all members agree, except those known to be dead

The leader sends no heartbeats while it asks, since they would wake the members. A replica wakes as soon as it has work,
such as a proposal, a read or a message. A member that wakes sends its leader a negative NapReply, and the leader's
heartbeats wake the others. These events also wake a group:

* The leader's node falls silent, or its streams break. Followers wake, and the silence counts toward their timeouts.
* A node that was dead when hibernation began is heard again. The leader wakes and catches that node up.
* A member's node falls silent. The leader wakes, and check-quorum decides whether it still leads.
* A node has restarted (`Beat.boot`). It no longer leads anything, and may have lost data.
* The digest of hibernating groups in the leader's Beats differs from the follower's, DIGESTS_MAX times in a row. The
  leader has then woken and its messages were lost, or its replica is gone. The follower wakes.

Waking is always safe, and only costs some heartbeats. Silence is counted in ticks instead of seconds, so that a pause
of this process does not trigger elections.

Source: CockroachDB, "quiescent ranges" (pkg/kv/kvserver/replica_raft_quiesce.go) and its store liveness; TiKV,
"Hibernate Region" (RFC 2019-05, components/raftstore: the leader asks, PreVote of a waking peer wakes the rest).
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

import structlog

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, Term, hex_id
from dwd.raft.core.types import Configuration, Role
from dwd.raft.host.replica import Replica
from dwd.raft.options import HostOptions
from dwd.raft.telemetry import HIBERNATIONS
from dwd.raft.transport import NODES, Activity, Beat, Nap, NapReply, Transport

LOOK_TICKS = 5
"""The interval between scans for idle groups."""
ASK_TICKS_SHARE = 3
"""A leader waits at most 1/ASK_TICKS_SHARE of the minimum election timeout for consent to hibernate.

The leader sends no heartbeats meanwhile, so the wait must end before any member would campaign.
"""
DEAD_TIMEOUTS = 3
"""How many election timeouts a node must be silent before groups may hibernate without its agreement."""
DIGESTS_MAX = 3
_MASK = (1 << 64) - 1

_log = structlog.get_logger("dwd.raft")


@dataclass(slots=True, kw_only=True)
class _HibernationRequest:
    """A leader's pending request to hibernate. `waiting` holds the members that have not agreed yet."""

    term: Term
    index: LogIndex
    waiting: set[ReplicaId]
    away: frozenset[ReplicaId]
    until: int


@frozen
class _HibernatingGroup:
    """A hibernating group. `leader` is the leader's node, or 0 if this node leads.

    On a follower, `nodes` holds only the leader's node. On the leader, `nodes` holds the other members' nodes, and
    `away` holds the nodes that were down when hibernation began.
    """

    leader: NodeId
    led_by: ReplicaId
    term: Term
    index: LogIndex
    nodes: frozenset[NodeId]
    away: frozenset[NodeId]
    digest: int


class Hibernation:
    """Tracks a host's hibernating groups. The engine calls it on the event loop."""

    def __init__(
        self,
        *,
        node: NodeId,
        boot: int,
        replicas: Mapping[GroupId, Replica],
        options: HostOptions,
        transport: Transport,
        stir: Callable[[GroupId], None],
    ) -> None:
        self._node = node
        self._boot = boot
        self._replicas = replicas
        self._options = options
        self._transport = transport
        self._stir = stir
        self._ticks = 0
        self._requests: dict[GroupId, _HibernationRequest] = {}
        self._hibernating: dict[GroupId, _HibernatingGroup] = {}
        self._peers: Counter[NodeId] = Counter()
        """The number of hibernating groups shared with each node."""
        self._led_digests: dict[NodeId, int] = {}
        """Maps each peer node to a digest of the hibernating groups in which that peer follows this node."""
        self._followed_digests: dict[NodeId, int] = {}
        """Maps each peer node to a digest of the hibernating groups in which this node follows that peer."""
        self._heard: dict[NodeId, int] = {}
        self._silent: set[NodeId] = set()
        self._boots: dict[NodeId, int] = {}
        self._digest_mismatches: Counter[NodeId] = Counter()

    def is_hibernating(self, group: GroupId) -> bool:
        return group in self._hibernating

    def peers(self) -> set[NodeId]:
        """Returns the nodes that share a hibernating group with this node, and so expect its node heartbeats."""
        return set(self._peers)

    def are_peers_in_sync(self, nodes: set[NodeId]) -> bool:
        """Returns whether every node that shares a hibernating group with this node is in sync with it.

        Such a node must be among `nodes`, have been heard from recently, and agree on which groups hibernate.
        """
        silence_max = 3 * self._options.heartbeat_ticks  # the transport may skip every other Beat
        return all(
            node in nodes and self._count_silent_ticks(node) <= silence_max and node not in self._digest_mismatches
            for node in self._peers
        )

    def __len__(self) -> int:
        """Returns the number of hibernating groups."""
        return len(self._hibernating)

    # -- what happens -------------------------------------------------------------------------------------------

    def record_contact(self, node: NodeId) -> None:
        """Records contact with `node`, and wakes the groups that hibernated while it was down."""
        self._heard[node] = self._ticks
        if node in self._silent:
            self._silent.discard(node)
            self._wake_where(lambda rest: not rest.leader and node in rest.away)

    def mark_nodes_silent(self, nodes: Collection[NodeId], ticks: int) -> None:
        """Treats the nodes as silent for at least `ticks`."""
        for node in self._heard.keys() & nodes:
            self._heard[node] = min(self._heard[node], self._ticks - ticks)

    def receive_beat(self, node: NodeId, beat: Beat) -> None:
        previous_boot, self._boots[node] = self._boots.get(node), beat.boot
        if previous_boot not in (None, beat.boot):
            _log.info("peer node restarted", peer=hex_id(node))
            self._wake_where(lambda rest: rest.leader == node or (not rest.leader and node in rest.nodes))
        if beat.resting == self._followed_digests.get(node, 0):
            self._digest_mismatches.pop(node, None)
            return
        self._digest_mismatches[node] += 1
        if self._digest_mismatches[node] >= DIGESTS_MAX:
            del self._digest_mismatches[node]
            _log.info("leader's node lost track of hibernating groups", peer=hex_id(node))
            self._wake_where(lambda rest: rest.leader == node)

    def report_unreachable(self, node: NodeId) -> None:
        """Wakes the groups that `node` leads. The stream to that node broke, so its process has probably died."""
        self._wake_where(lambda rest: rest.leader == node)

    def receive_request(self, replica: Replica, node: NodeId, nap: Nap) -> None:
        """Answers the leader's request to hibernate, and hibernates if this replica is idle and caught up."""
        agreed = not replica.has_pending_work() and replica.core.may_follower_quiesce(nap.source, nap.term, nap.index)
        reply = NapReply(source=replica.id, target=nap.source, term=nap.term, index=nap.index, agreed=agreed)
        if agreed and replica.group not in self._hibernating:
            self._hibernate(replica, nap.source, nap.term, nap.index, leader=node, away=frozenset())
        elif not agreed:
            self.wake(replica)
        self._transport.send(node, replica.group, [reply])

    def receive_reply(self, replica: Replica, reply: NapReply) -> None:
        request, rest = self._requests.get(replica.group), self._hibernating.get(replica.group)
        if not reply.agreed:
            if (rest or request) and replica.soft.term == reply.term:
                self.wake(replica)
            return
        if request is None or (request.term, request.index) != (reply.term, reply.index):
            return
        request.waiting.discard(reply.source)
        if not request.waiting:
            self._hibernate_leader(replica, request)

    def wake(self, replica: Replica, *, silent_ticks: int = 0) -> None:
        """Wakes a replica, unless it is already awake. A woken follower notifies its leader."""
        rest = self._untrack_group(replica.group)
        if rest is None and not replica.dormant:
            return
        replica.dormant = False
        replica.mark_used()
        if rest is not None and rest.leader:
            silent_ticks = max(silent_ticks, self._count_silent_ticks(rest.leader))
        replica.core.resume_ticks(
            silent_ticks=silent_ticks, alive=self._select_members(replica, lambda n: n not in self._silent)
        )
        self._stir(replica.group)
        if rest is None:
            return
        HIBERNATIONS.add(1, to="awake")
        if rest.leader:
            awake = NapReply(source=replica.id, target=rest.led_by, term=rest.term, index=rest.index, agreed=False)
            self._transport.send(rest.leader, replica.group, [awake])

    def forget_replica(self, replica: Replica) -> None:
        """Forgets a replica that has stopped."""
        self._untrack_group(replica.group)
        replica.dormant = False

    # -- ticks --------------------------------------------------------------------------------------------------

    def tick(self, now: float, *, is_pulse: bool = False) -> None:
        self._ticks += 1
        self._wake_on_peer_silence()
        for group in [group for group, asking in self._requests.items() if asking.until <= self._ticks]:
            self.wake(self._replicas[group])
        if self._options.hibernate_seconds and (is_pulse or self._ticks % LOOK_TICKS == 0):
            since = now - self._options.hibernate_seconds
            for replica in tuple(self._replicas.values()):
                if not replica.dormant and replica.soft.role is Role.LEADER and replica.used_at <= since:
                    self._request_hibernation(replica)

    def are_beats_due(self) -> bool:
        return self._ticks % self._options.heartbeat_ticks == 0

    def send_beats(self, nodes: Collection[NodeId], activity: Activity, late: Collection[NodeId] = ()) -> None:
        for node in nodes:
            beat = Beat(boot=self._boot, resting=self._led_digests.get(node, 0), activity=activity, late=tuple(late))
            self._transport.send(node, NODES, [beat])

    def _wake_on_peer_silence(self) -> None:
        timeout = self._options.election_ticks
        for node in tuple(self._peers):
            ticks = self._count_silent_ticks(node)
            if ticks <= timeout or node in self._silent:
                continue
            self._silent.add(node)
            self._wake_where(lambda rest, node=node: rest.leader == node, silent_ticks=ticks)  # type: ignore[misc]
            self._wake_where(
                lambda rest, node=node: not rest.leader and node in rest.nodes and node not in rest.away  # type: ignore[misc]
            )

    def _count_silent_ticks(self, node: NodeId) -> int:
        return self._ticks - self._heard.get(node, 0)

    def _request_hibernation(self, replica: Replica) -> None:
        if replica.group in self._options.always_awake or replica.has_pending_work() or replica.absent:
            return
        dead_ticks = DEAD_TIMEOUTS * self._options.election_ticks
        away = self._select_members(replica, lambda node: self._count_silent_ticks(node) > dead_ticks)
        if not replica.core.may_quiesce(away):
            return
        term, index = replica.soft.term, replica.applier.applied
        others = {m.replica: m.node for m in _get_configuration(replica).members if m.replica != replica.id}
        present = {r: node for r, node in others.items() if r not in away}
        until = self._ticks + max(1, self._options.election_ticks // ASK_TICKS_SHARE)
        request = _HibernationRequest(term=term, index=index, waiting=set(present), away=away, until=until)
        self._requests[replica.group] = request
        replica.dormant = True
        for target, node in present.items():
            nap = Nap(source=replica.id, target=target, term=term, index=index)
            self._transport.send(node, replica.group, [nap])
        if not present:
            self._hibernate_leader(replica, request)

    def _hibernate_leader(self, replica: Replica, request: _HibernationRequest) -> None:
        """Hibernates the leader after all members agreed. As a precaution, it checks again for pending work."""
        del self._requests[replica.group]
        if replica.has_pending_work() or not replica.core.may_quiesce(request.away):
            self.wake(replica)
            return
        away = frozenset(m.node for m in _get_configuration(replica).members if m.replica in request.away)
        self._hibernate(replica, replica.id, request.term, request.index, leader=NodeId(0), away=away)

    def _hibernate(
        self,
        replica: Replica,
        led_by: ReplicaId,
        term: Term,
        index: LogIndex,
        *,
        leader: NodeId,
        away: frozenset[NodeId],
    ) -> None:
        others = frozenset(m.node for m in _get_configuration(replica).members if m.node != self._node)
        nodes = frozenset({leader}) if leader else others
        digest = _hash_numbers(replica.group, led_by, term, index)
        rest = _HibernatingGroup(
            leader=leader, led_by=led_by, term=term, index=index, nodes=nodes, away=away, digest=digest
        )
        self._hibernating[replica.group] = rest
        self._toggle_digests(rest)
        for node in nodes:
            self._peers[node] += 1
            if node in away:
                self._silent.add(node)
            else:
                self._heard.setdefault(node, self._ticks)
        replica.dormant = True
        replica.core.evict_applied_entries()
        replica.applier.rest()
        HIBERNATIONS.add(1, to="resting")

    # -- bookkeeping --------------------------------------------------------------------------------------------

    def _untrack_group(self, group: GroupId) -> _HibernatingGroup | None:
        self._requests.pop(group, None)
        rest = self._hibernating.pop(group, None)
        if rest is None:
            return None
        self._toggle_digests(rest)
        for node in rest.nodes:
            self._peers[node] -= 1
            if not self._peers[node]:
                del self._peers[node]
                self._silent.discard(node)
                self._digest_mismatches.pop(node, None)
        return rest

    def _toggle_digests(self, rest: _HibernatingGroup) -> None:
        """Adds the group to the digests, or removes it. XOR makes both the same operation."""
        if rest.leader:
            self._followed_digests[rest.leader] = self._followed_digests.get(rest.leader, 0) ^ rest.digest
            return
        for node in rest.nodes - rest.away:
            self._led_digests[node] = self._led_digests.get(node, 0) ^ rest.digest

    def _wake_where(self, concerned: Callable[[_HibernatingGroup], bool], *, silent_ticks: int = 0) -> None:
        for group in [group for group, rest in self._hibernating.items() if concerned(rest)]:
            self.wake(self._replicas[group], silent_ticks=silent_ticks)

    def _select_members(self, replica: Replica, where: Callable[[NodeId], bool]) -> frozenset[ReplicaId]:
        members = _get_configuration(replica).members
        return frozenset(m.replica for m in members if m.node != self._node and where(m.node))


def _get_configuration(replica: Replica) -> Configuration:
    """Returns the applied configuration. A group that may hibernate has no newer one."""
    return replica.configurations[-1][1]


def _hash_numbers(*numbers: int) -> int:
    """Hashes the numbers to 64 bits, identically on every node. Source: the splitmix64 finalizer (Vigna)."""
    mixed = 0
    for number in numbers:
        mixed = (mixed + number + 0x9E3779B97F4A7C15) & _MASK
        mixed = ((mixed ^ (mixed >> 30)) * 0xBF58476D1CE4E5B9) & _MASK
        mixed = ((mixed ^ (mixed >> 27)) * 0x94D049BB133111EB) & _MASK
        mixed ^= mixed >> 31
    return mixed
