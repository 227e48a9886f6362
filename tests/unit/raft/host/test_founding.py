"""A group that begins with a state, as the children of a shard do."""

from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from dwd.base.errors import Busy
from dwd.base.ids import GroupId
from dwd.raft.core.types import EMPTY_SNAPSHOT
from tests.support.fakes import raft_cluster
from tests.support.fakes.raft_cluster import TestCluster, configuration

CHILD = GroupId(77)


async def test_state_is_made_once_when_the_first_attempt_to_open_it_fails(tmp_path: Path) -> None:
    async with TestCluster(tmp_path, 1) as cluster:
        host, make = cluster.nodes[0].host, Mock(return_value=EMPTY_SNAPSHOT)
        replica = configuration([1]).members[0].replica
        with patch.object(raft_cluster, "DictMachine", side_effect=Busy("test.full", "full")), pytest.raises(Busy):
            await host.found(CHILD, replica, make)
        await host.found(CHILD, replica, make)
        assert (CHILD in host.groups(), make.call_count) == (True, 1)
