"""Which restored replicas give way to those of another node."""

from types import SimpleNamespace

import pytest

from dwd.node.metadata_copy.newer_mirror import list_unusable, select_outdated
from dwd.node.metadata_copy.restore import needs_other_node
from dwd.raft.core.types import Configuration, SnapshotMeta
from dwd.raft.quorum_loss.plan import RESTORE_DISTANCE_MAX, NodeReport, ReplicaReport, next_epoch, next_restore_epoch

RESTORED = {
    group: SnapshotMeta(index=10, term=2, stamp=1, configuration=Configuration(members=())) for group in (1, 2, 3, 4)
}


def replica(group, index, term=2, unfit=""):
    position = {"term": term, "last_term": term, "last_index": index, "commit": index}
    return ReplicaReport(
        group=group, replica=7, leads=False, doubtful=False, unfit=unfit, members=(), outgoing=(), **position
    )


def select(*replicas):
    return select_outdated(RESTORED, [NodeReport(node=2, epoch=0, replicas=replicas)])


def test_nothing_is_dropped_when_the_mirror_is_not_ahead():
    assert select(replica(1, 10), replica(2, 9), replica(3, 50, term=1)) == []


def test_only_replicas_that_add_nothing_are_dropped_when_the_mirror_is_ahead_in_one_group():
    assert select(replica(1, 11), replica(2, 10), replica(3, 9)) == [1, 2]


def test_replica_is_kept_when_the_newer_one_is_unusable():
    assert select(replica(1, 11), replica(2, 11, unfit="quarantined: damaged")) == [1]


def test_epoch_of_a_restore_gives_way_to_a_recovery_on_the_mirror():
    present = next_epoch(0, 12345)
    for chance in (0, 2**64 - 1):
        restored = next_restore_epoch(present, chance)
        assert 0 < restored - present <= RESTORE_DISTANCE_MAX < next_epoch(present, 0) - restored


def test_unusable_replica_is_named_when_it_may_be_newer():
    damaged = "quarantined: damaged"
    replicas = (replica(1, 11), replica(2, 11, unfit=damaged), replica(3, 10, unfit=damaged))
    failed = replica(4, 0, term=0, unfit="broken: cannot open")
    assert list_unusable(RESTORED, [NodeReport(node=2, epoch=0, replicas=(*replicas, failed))]) == [2, 4]


@pytest.mark.parametrize(
    ("nodes", "groups", "is_needed"), [(2, [1], True), (2, [0], True), (2, [0, 1], False), (3, [1], False)]
)
def test_other_node_is_needed_when_it_is_the_only_voter_of_the_control_group_or_of_every_shard(
    nodes, groups, is_needed
):
    manifest = SimpleNamespace(nodes=range(nodes), groups=[SimpleNamespace(group=group) for group in groups])
    assert needs_other_node(manifest) is is_needed
