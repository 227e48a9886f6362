"""One of two nodes keeps writing only where that is allowed, and every report says what was stored."""

import os
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from dwd.api.s3.errors import s3_error
from dwd.base.blocks import Owner
from dwd.base.errors import Busy
from dwd.base.policy import Goal, Policy
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.bundle_worker import BundleRewriter
from dwd.blocks.healing.core.needs import assess_block, cluster_state_of
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.one_node_writes import (
    ENABLE_COMMAND,
    ONE_NODE_WRITES,
    Permission,
    has_arbiter,
    judge_one_node_writes,
)
from dwd.blocks.store import StoreOptions
from dwd.cluster.failover.core.preflight import run_preflight_checks
from dwd.cluster.survival.core.loss import Loss
from dwd.cluster.survival.core.verdict import Outcome
from dwd.cluster.survival.core.what_if import WhatIf
from dwd.meta.core.control.rows import DeviceState
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.support.survival_worlds import build_world

OWNER = Owner(bucket="b", key="k")
DATA = os.urandom(300_000)
AUTO, LENIENT = Policy(), Policy(allow_fallback=True)
NAME = ONE_NODE_WRITES.name
OWN = ONE_NODE_WRITES.key(bucket="b")


class Stored(dict):
    nodes = devices = ()

    def setting(self, name):
        return self.get(name, "")


@asynccontextmanager
async def open_cluster(path, permission, *, nodes=2, devices=1):
    cluster = MemoryCluster(path, nodes=nodes, devices=devices)
    cluster.options = StoreOptions(judge_one_node_writes=lambda _: permission)
    async with cluster:
        yield cluster


async def put(cluster, policy=AUTO):
    return await cluster.stores[1].write(DATA, policy=policy, owner=OWNER, deadline=cluster.soon)


def assess(cluster, row):
    topology = NodeTopology(cluster.topology, 1)
    layout, views = topology.layout(), topology.devices()
    homes = layout.assigned_devices(row.block, 2)
    state = cluster_state_of(layout.epoch, views, 2, 1000)
    nodes = {device: view.node for device, view in views.items()}
    return assess_block(row, locate_fragments(topology, row), homes, homes, state, nodes)


@pytest.mark.parametrize(
    ("policy", "settings", "expected"),
    [
        (LENIENT, {}, Permission.ALLOWED),
        (AUTO, {}, Permission.NOT_ENABLED),
        (AUTO, {NAME: "on"}, Permission.ALLOWED),
        (AUTO, {OWN: "on"}, Permission.ALLOWED),
        (LENIENT, {NAME: "off"}, Permission.NOT_ENABLED),
        (LENIENT, {NAME: "on", OWN: "off"}, Permission.FORBIDDEN),
        (Policy(profile="replica-2", allow_fallback=True), {}, Permission.ALLOWED),
        (Policy(profile="replica-2"), {NAME: "on"}, Permission.FORBIDDEN),
        (replace(LENIENT, goal=Goal.DEVICE), {NAME: "on"}, Permission.FORBIDDEN),
        (LENIENT, {NAME: "on", "compliance.hipaa": "on"}, Permission.FORBIDDEN),
    ],
)
def test_setting_never_overrides_a_demand_for_two_copies(policy, settings, expected):
    assert judge_one_node_writes("b", policy, Stored(settings)) is expected


@pytest.mark.parametrize("noticed", [True, False])
@pytest.mark.parametrize("devices", [1, 3])
async def test_remaining_node_stores_a_block_that_repair_completes(tmp_path, devices, noticed):
    async with open_cluster(tmp_path, Permission.ALLOWED, devices=devices) as cluster:
        store = cluster.stores[1]
        assert not assess(cluster, await put(cluster)).lacks_second_copy
        cluster.kill(2, noticed=noticed)
        row = await put(cluster)
        assert (row.profile, row.wanted, len(row.missing)) == ("replica-2", "", 1 if devices == 1 else 0)
        assert b"".join(await store.read(row, owner=OWNER, offset=0, length=len(DATA), deadline=cluster.soon)) == DATA
        cluster.revive(2)
        needs = assess(cluster, row)
        assert (needs.lacks_second_copy, needs.degraded, store.count_nodes(row)) == (True, True, 1)
        assert [home in cluster.devices_of(2) for _, _, home in needs.moves] == [True]


async def test_erasure_coded_bucket_is_written_as_copies_and_marked_for_conversion(tmp_path):
    async with open_cluster(tmp_path, Permission.ALLOWED, devices=2) as cluster:
        cluster.kill(2)
        row = await put(cluster, Policy(profile="rs-2-2", allow_fallback=True))
        assert (row.profile, row.wanted) == ("replica-2", "rs-2-2")


@pytest.mark.parametrize("permission", [Permission.NOT_ENABLED, Permission.FORBIDDEN])
async def test_refusal_names_the_command_only_if_it_would_help(tmp_path, permission):
    async with open_cluster(tmp_path, permission) as cluster:
        cluster.kill(2)
        with pytest.raises(Busy) as refusal:
            await put(cluster)
        assert (ENABLE_COMMAND in s3_error(refusal.value).message) is (permission is Permission.NOT_ENABLED)


@pytest.mark.parametrize("devices", [1, 2])
async def test_node_that_is_up_but_takes_no_data_does_not_count_as_off(tmp_path, devices):
    async with open_cluster(tmp_path, Permission.ALLOWED, devices=devices) as cluster:
        for device in cluster.devices_of(2):
            cluster.topology.set_writable(device, False)
        with pytest.raises(Busy):
            await put(cluster)


async def test_one_of_three_nodes_never_writes_alone(tmp_path):
    async with open_cluster(tmp_path, Permission.ALLOWED, nodes=3) as cluster:
        cluster.kill(2)
        cluster.kill(3)
        with pytest.raises(Busy):
            await put(cluster, LENIENT)


async def test_bundle_on_two_nodes_is_not_rewritten_onto_two_devices_of_one(tmp_path):
    async with open_cluster(tmp_path, Permission.ALLOWED, devices=2) as cluster:
        worker, old = (
            BundleRewriter(meta=None, store=cluster.stores[1], clock=cluster.clock),
            await put(cluster),
        )
        cluster.kill(2)
        new = await put(cluster)
        assert (worker._is_weaker(new, old), worker._is_weaker(new, new)) == (True, False)


async def test_conversion_never_writes_on_one_node(tmp_path):
    async with open_cluster(tmp_path, Permission.ALLOWED, devices=2) as cluster:
        cluster.kill(2)
        with pytest.raises(Busy):
            await cluster.stores[1].store_as(DATA, parse_scheme("replica-2"), owner=OWNER, deadline=cluster.soon)


@pytest.mark.parametrize("disks", [(1,), (1, 2)])
@pytest.mark.parametrize(
    ("policy", "outcome", "commands"),
    [
        (LENIENT, Outcome.SERVES, []),
        (AUTO, Outcome.RECOVERABLE, [ENABLE_COMMAND]),
        (replace(AUTO, goal=Goal.DEVICE), Outcome.RECOVERABLE, ["dwctl node remove n2 --force"]),
    ],
)
async def test_what_if_and_failover_predict_what_happens_to_writes(disks, policy, outcome, commands):
    snapshot = (await build_world(2, disks=disks)).take_snapshot()
    snapshot = replace(snapshot, policies={policy: ["b"]})
    verdict = WhatIf(snapshot).judge(Loss(nodes=frozenset({2})))
    printed = [command.partition(" #")[0] for command in verdict.commands if "join-token" not in command]
    assert (verdict.outcome, printed) == (outcome, commands)
    assert ("second copy" in verdict.reason) is (outcome is Outcome.SERVES)
    refusals = run_preflight_checks(snapshot, [2], {policy: "b"}).refusals
    assert [ENABLE_COMMAND in text for text in refusals] == [command == ENABLE_COMMAND for command in commands]


@pytest.mark.parametrize("lost", [1, 2, 3])
async def test_two_nodes_and_an_arbiter_keep_serving_at_their_defaults(lost):
    world = await build_world(2)
    world.add_node("a", [])
    world.choose_members()
    snapshot = world.take_snapshot()
    assert WhatIf(snapshot).judge(Loss(nodes=frozenset({lost}))).outcome is Outcome.SERVES


async def test_storage_class_with_a_fixed_profile_is_refused_in_a_bucket_that_may_write_on_one_node(tmp_path):
    async with open_cluster(tmp_path, Permission.ALLOWED) as cluster:
        cluster.kill(2)
        with pytest.raises(Busy):
            await put(cluster, Policy(profile="replica-2"))


async def test_node_whose_disks_are_retired_is_no_arbiter():
    topology = (await build_world(3)).take_snapshot().topology
    third = [row for row in topology.devices if row.node == 3]
    others = [row for row in topology.devices if row.node != 3]
    assert has_arbiter(replace(topology, devices=tuple(others)))
    retired = [replace(row, state=DeviceState.RETIRED) for row in third]
    assert not has_arbiter(replace(topology, devices=(*others, *retired)))
