"""Plans Raft leadership transfers so that every node leads about the same number of groups.

Invariants:
* Leadership moves only to a voter that is as able to lead as the current leader, has the same priority and is not a
  witness. Each leader reports which of its voters qualify.
* A transfer to balance the counts must narrow a difference of at least GAP groups between two nodes. A balanced cluster
  therefore stays as it is.
* A node that should not lead (drained, slow disk, wrong clock) transfers every group it can, and receives none.
* Once the group counts are balanced, a busy shard's leadership moves to a less loaded node. If needed, a quiet group
  moves the other way, so that the counts stay balanced.

The node that leads the most groups gives one up first, along the shortest chain of transfers. For example, suppose that
no group has both n1 and n3 among its voters. Then n3 passes one group to n2, and n2 passes another group to n1.
Source: this is balancing of unit jobs by augmenting paths (Harvey, Ladner, Lovász and Tamir 2006, "Semi-matchings for
bipartite graphs and load balancing").
"""

from collections import deque
from collections.abc import Collection, Mapping

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId, group_kind

GAP = 2
"""Leadership is rebalanced only if one node leads at least this many more groups than another.

With a value of 1, leadership would move back and forth.
"""
RELIEF = 0.8
"""The threshold for moving leadership away from a busy node.

After the move, neither the old nor the new leader may have more than this fraction of the busy node's current load.
"""


@frozen
class LedGroup:
    """A Raft group that a node leads. `fit` lists the other nodes that are equally suitable as its leader."""

    group: GroupId
    fit: tuple[NodeId, ...]


@frozen
class Leading:
    """The groups that a node leads. A `reluctant` node has a slow disk or a wrong clock, and should lead no groups."""

    groups: tuple[LedGroup, ...]
    reluctant: bool = False


@frozen
class Move:
    group: GroupId
    source: NodeId
    target: NodeId
    with_vote: bool = False
    """Whether `target` is the metadata mirror, and becomes the only voter."""


def plan_moves(
    led: Mapping[NodeId, Leading],
    *,
    takers: Collection[NodeId],
    resting: Collection[GroupId] = (),
    loads: Mapping[GroupId, float] | None = None,
    moves_max: int,
) -> tuple[Move, ...]:
    """Plans at most `moves_max` leadership transfers, moving each group at most once.

    Some transfers belong together: a chain through several nodes, or a swap between two. If such a set would exceed the
    limit, it waits for the next plan. A chain that is itself longer than `moves_max` is spread over several plans.

    `takers` are the nodes that may lead, and `resting` the groups that must not move now. `loads` holds the operations
    per second of busy groups.
    """
    balance = _Balance(led, takers=takers, resting=resting, loads=loads or {})
    moves: list[Move] = []
    while len(moves) < moves_max:
        chain = balance.plan_count_transfers()[:moves_max] or balance.plan_load_transfers()
        if not chain or len(moves) + len(chain) > moves_max:
            break
        for move in chain:
            balance.record_move(move)
        moves += chain
    return tuple(moves)


class _Balance:
    """Tracks how many groups each node would lead, and its load, as leadership transfers are planned."""

    def __init__(
        self,
        led: Mapping[NodeId, Leading],
        *,
        takers: Collection[NodeId],
        resting: Collection[GroupId],
        loads: Mapping[GroupId, float],
    ) -> None:
        self._loads = loads
        self._load = {node: sum(loads.get(g.group, 0.0) for g in leading.groups) for node, leading in led.items()}
        self._takers = {node for node in takers if node in led and not led[node].reluctant}
        self._count = {node: len(leading.groups) for node, leading in led.items()}
        self._movable = {
            node: {g.group: g.fit for g in leading.groups if g.group not in resting} for node, leading in led.items()
        }

    def record_move(self, move: Move) -> None:
        """Updates the group counts and loads for a planned transfer. The group is not moved again in this plan."""
        del self._movable[move.source][move.group]
        self._count[move.source] -= 1
        self._count[move.target] += 1
        self._load[move.source] -= self._loads.get(move.group, 0.0)
        self._load[move.target] += self._loads.get(move.group, 0.0)

    def plan_count_transfers(self) -> list[Move]:
        """Returns a chain of transfers from a node that leads too many groups to one with too few, if any."""
        fewest = min((self._count[node] for node in self._takers), default=0)
        searched: set[NodeId] = set()
        for source in sorted(self._count, key=lambda n: (n in self._takers, -self._count[n], n)):
            if source in self._takers and self._count[source] - fewest < GAP:
                break
            if source not in searched and (chain := self._find_chain(source, searched)):
                return chain
        return []

    def plan_load_transfers(self) -> list[Move]:
        """Returns a transfer or an exchange that reduces a busy node's load, or an empty list."""
        for source in sorted(self._takers, key=lambda n: (-self._load[n], n)):
            for group in sorted(self._movable[source].keys() & self._loads.keys()):
                fit = self._takers.intersection(self._movable[source][group])
                for target in sorted(fit, key=lambda n: (self._load[n], self._count[n], n)):
                    if moves := self._plan_move_or_swap(Move(group=group, source=source, target=target)):
                        return moves
        return []

    def _plan_move_or_swap(self, move: Move) -> list[Move]:
        source, target, shifted = move.source, move.target, self._loads[move.group]
        moves = [move]
        if self._count[target] >= self._count[source]:
            back = [
                (self._loads.get(group, 0.0), group) for group, fit in self._movable[target].items() if source in fit
            ]
            if not back:
                return []
            load, group = min(back)
            moves.append(Move(group=group, source=target, target=source))
            shifted -= load
        after = max(self._load[source] - shifted, self._load[target] + shifted)
        return moves if after <= RELIEF * self._load[source] else []

    def _find_chain(self, source: NodeId, searched: set[NodeId]) -> list[Move]:
        """Returns the shortest chain of transfers from `source` to the reachable node that leads the fewest groups.

        The last node must lead at least GAP fewer groups than `source`, unless `source` should not lead at all.

        If there is no such chain, the visited nodes are added to `searched`. Later searches can skip those nodes,
        because they start from nodes that lead no more groups than `source`.
        """
        reached_by: dict[NodeId, Move | None] = {source: None}
        queue = deque([source])
        ends: list[NodeId] = []
        while queue:
            node = queue.popleft()
            for group, fit in sorted(self._movable[node].items(), key=lambda entry: _rank_group(entry[0])):
                for target in fit:
                    if target in reached_by or target in searched or target not in self._takers:
                        continue
                    reached_by[target] = Move(group=group, source=node, target=target)
                    queue.append(target)
                    if source not in self._takers or self._count[source] - self._count[target] >= GAP:
                        ends.append(target)
        if not ends:
            searched.update(reached_by)
            return []
        fewest = min(self._count[end] for end in ends)
        paths = (_trace_path(reached_by, end) for end in sorted(ends) if self._count[end] == fewest)
        return min(paths, key=len)


def _rank_group(group: GroupId) -> tuple[bool, GroupId]:
    """Returns a sort key that makes shards the last groups to be transferred.

    Transferring a shard's leadership delays clients. Also, the clients of a new cluster connect to the node that
    already leads its shards.
    """
    return group_kind(group) == "shard", group


def _trace_path(reached_by: Mapping[NodeId, Move | None], end: NodeId) -> list[Move]:
    moves: list[Move] = []
    move = reached_by[end]
    while move is not None:
        moves.append(move)
        move = reached_by[move.source]
    return moves[::-1]
