"""Decides from which log index on a replica that was set aside differs from the recovered cluster. It does no I/O.

Source: Ongaro & Ousterhout 2014, 5.3 (two logs with the same term at one index are equal up to that index).
"""

from collections.abc import Collection

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, group_kind
from dwd.raft.ports import RecoveredLog
from dwd.raft.quorum_loss.plan import GroupPlan, RecoveryPlan


@frozen
class Cutoff:
    """The cluster has every entry up to `index`. Unless `is_exact`, it may have some of the later ones too."""

    index: int
    is_exact: bool = True


def find_cutoff(log: RecoveredLog, plan: RecoveryPlan | None, replaced: Collection[GroupId] = ()) -> Cutoff | None:
    """Returns None if the replica has nothing that the recovery gave up.

    `plan` is None if it is unknown. `replaced` are the shards that were split or merged, as this node saw it.
    """
    if plan is None:
        return Cutoff(index=0, is_exact=False)
    if log.group in plan.alive:
        return None
    if (group := next((group for group in plan.groups if group.group == log.group), None)) is not None:
        # A group that was not recovered is still unavailable, and the next recovery takes it back whole.
        return _compare_logs(log, group) if group.chosen else None
    parents = [group for group in plan.groups if group.group in replaced and group.chosen]
    if group_kind(log.group) != "shard" or not parents:
        return Cutoff(index=0, is_exact=False)
    # A new shard continues the log indexes of its parents.
    return Cutoff(index=min(min(group.kept, group.committed) for group in parents), is_exact=len(parents) == 1)


def _compare_logs(log: RecoveredLog, plan: GroupPlan) -> Cutoff | None:
    end = log.entries[-1] if log.entries else log.compacted
    chosen_term = next((survivor.last_term for survivor in plan.survivors if survivor.node == plan.chosen), None)
    shared_index = min(end.index, plan.kept)
    own_term = next((entry.term for entry in log.entries if entry.index == shared_index), log.compacted.term)
    is_shared = shared_index <= plan.committed or own_term == chosen_term
    index = shared_index if is_shared else plan.committed
    return Cutoff(index=index, is_exact=is_shared) if end.index > index else None
