"""A node that was away while the others cut their logs: it catches up by the pages it lacks, while writes go on."""

import pytest

from tests.support.daemons.clients import Anywhere, bucket, content
from tests.support.daemons.harness import Cluster
from tests.support.daemons.snapshots import AWAY, BODY_BYTES, catch_up_by_snapshot, members, write

BEFORE = 400


@pytest.mark.slow
def test_a_node_gets_only_the_pages_it_lacks_when_it_was_away_past_compaction(cluster: Cluster) -> None:
    leader = cluster.leader("shard")
    away = next(name for name in reversed(members(cluster)) if name not in {leader, cluster.names[0]})
    with bucket(cluster, "snapshots") as name:
        write(cluster, name, 0, BEFORE)
        cluster.wait_healthy()
        # Replicas may hold the same rows on different pages. After one snapshot, the node has the leader's layout.
        catch_up_by_snapshot(cluster, name, away, BEFORE)
        done = catch_up_by_snapshot(cluster, name, away, BEFORE + 2 * AWAY)
        assert done["bytes_reused"] > 0.8 * done["bytes_total"] > 0.8 * BODY_BYTES * BEFORE, done
        for number in (0, BEFORE, BEFORE + AWAY, BEFORE + 4 * AWAY - 1):
            key = f"k{number:05d}"
            assert Anywhere(cluster, cluster.names.index(away)).get(name, key) == content(key, BODY_BYTES)
