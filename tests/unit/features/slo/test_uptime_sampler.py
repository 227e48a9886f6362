"""A node's history survives its restart, and claims only time in which a client could have been served."""

from dataclasses import replace

import pytest

from dwd.base.ids import NodeId
from dwd.features.slo.core.uptime import Moment
from dwd.features.slo.uptime_sampler import UptimeSampler, can_vouch_for_shards
from dwd.meta.core.control.rows import Liveness
from dwd.runtime.os_files import OsFiles
from tests.support.node.rows import node_row
from tests.unit.features.slo.site import Site


async def run_node(path, times, *, is_ready=True) -> UptimeSampler:
    """Loads the history, samples at these times, and saves it."""
    moments = (Moment(unix_seconds=time, boot="only", boot_seconds=time) for time in times)
    sampler = UptimeSampler(
        OsFiles(), path, read_moment=lambda: next(moments), is_ready=lambda: is_ready, is_leader=lambda: False
    )
    await sampler.load()
    for _ in times:
        sampler.sample()
    await sampler.save()
    return sampler


async def test_time_between_two_runs_is_not_served(tmp_path) -> None:
    await run_node(tmp_path / "uptime", [100, 102, 104])
    await run_node(tmp_path / "uptime", [106], is_ready=False)
    assert (await run_node(tmp_path / "uptime", [108, 110])).uptime.served == ((100, 104), (108, 110))


async def test_node_runs_on_when_its_history_is_damaged_or_cannot_be_written(tmp_path) -> None:
    (tmp_path / "uptime").write_bytes(b"{")
    for path in (tmp_path / "uptime", tmp_path / "missing" / "uptime"):
        assert (await run_node(path, [100, 102])).uptime.served == ((100, 102),)


@pytest.mark.parametrize(("down", "leader", "vouches"), [(1, 0, True), (2, 7, True), (2, 0, False)])
async def test_ready_node_must_see_a_shard_leader_once_two_nodes_are_down(site: Site, down, leader, vouches) -> None:
    nodes = tuple(replace(node_row(number), liveness=Liveness.DOWN) for number in range(1, down + 1))
    topology = replace(site.meta.view.topology(), nodes=nodes)
    assert can_vouch_for_shards(topology, lambda _: NodeId(leader)) is vouches
