"""What keeps the workers of a node awake, and what wakes them."""

from collections.abc import Callable
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from dwd.base.ids import NodeId
from dwd.blocks.devices.bad_fragments import BadFragments
from dwd.blocks.devices.device_facts import DeviceState
from dwd.blocks.leftovers import Leftovers
from dwd.blocks.reports import Reports
from dwd.meta.core.control.commands import SetNodeLiveness
from dwd.meta.core.control.rows import Liveness
from dwd.meta.workers.upkeep import QUIET_SWEEP_SECONDS, UpkeepWorker
from dwd.node.steady_state import SteadyState
from dwd.runtime import changes
from tests.support.fakes.meta_nodes import CLOCK, running, soon

NODE = NodeId(1)


@pytest.mark.parametrize(("add", "arguments"), [(Leftovers().add, 2), (Reports().add, 4), (BadFragments().enqueue, 1)])
def test_queued_work_is_announced(add: Callable[..., None], arguments: int) -> None:
    changes.watch_next(waiter := MagicMock())
    add(*(MagicMock(), MagicMock(), 0, "scrub")[:arguments])
    waiter.assert_called_once()


async def test_a_failed_device_or_a_dead_node_is_not_steady(tmp_path: Path) -> None:
    async with running(tmp_path, 1) as nodes:
        node, directory = nodes[NODE], MagicMock(is_hung=False, suspect="", rejected="")
        await node.client.checkpoint(node.client.shards()[0], deadline=soon())
        state = SteadyState(node.host, node.client.view, [directory])
        directory.device.state = DeviceState.FAILED
        assert not state.is_steady()
        directory.device.state = DeviceState.OPEN
        assert state.is_steady()
        await node.client.control(SetNodeLiveness(node=NODE, liveness=Liveness.DOWN), deadline=soon())
        assert not state.is_steady()


async def test_an_applied_entry_is_announced_and_ends_the_sleep_of_upkeep(tmp_path: Path) -> None:
    async with running(tmp_path, 1) as nodes:
        client = nodes[NODE].client
        await client.checkpoint(client.shards()[0], deadline=soon())
        worker = UpkeepWorker(client=client, clock=CLOCK)
        for _ in range(2):
            await worker.work()
        assert 0 < worker.quiet_seconds <= QUIET_SWEEP_SECONDS
        changes.watch_next(waiter := MagicMock())
        await client.checkpoint(client.shards()[0], deadline=soon())
        waiter.assert_called_once()
        assert worker.quiet_seconds == 0
