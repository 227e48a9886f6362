"""Reaches the limits of clusters and regions. Those of many machines are reached in the state machines alone."""

import asyncio
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path

from botocore.exceptions import ClientError

from dwd.base.ids import CONTROL_GROUP, ClusterId, DeviceId, GroupId, LayoutEpoch, NodeId
from dwd.base.regions import FederationConfig, Invitation
from dwd.base.units import KIB, MIB, TIB
from dwd.blocks.placement.core.layout import encode_layout
from dwd.blocks.placement.core.placement import plan_layout
from dwd.meta.core.apply import Command, RegisterSession
from dwd.meta.core.control.commands import AddDevice, AddNode, ApplyLayout, InitialiseCluster
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.core.control.rows import Domain, NodeAddresses, ShardRange
from dwd.meta.store.machine import SqliteMachine
from dwd.meta.store.reader import GroupReader
from dwd.regions.membership.core import config_changes
from dwd.runtime.os_files import OsFiles
from perf.blocks.bench_placement import cluster as list_devices
from perf.harness.federation import until
from perf.harness.s3_load import hash_key
from perf.harness.seeding import Seeder
from perf.harness.shard_data import apply_commands
from perf.limits.cases import Refused, Section, expect, expect_refusal
from perf.limits.regions import add_region
from perf.limits.sections.objects import NOISE
from perf.limits.store import Store, map_parallel

section = Section("Clusters and regions")


@contextmanager
def open_control_group() -> Iterator[tuple[Callable[[Command], None], Callable[[], Topology]]]:
    """Yields functions that apply a command to the control group of a new cluster, and that read its topology."""
    cluster, shards = ClusterId("0" * 32), (ShardRange(start=b"", group=GroupId(1)),)
    with tempfile.TemporaryDirectory(prefix="dwd-limits-") as folder:
        machine = SqliteMachine(Path(folder), cluster=cluster, group=CONTROL_GROUP, files=OsFiles(), just_made=True)
        with closing(machine), closing(GroupReader(CONTROL_GROUP, lambda: machine.live, vfs="")) as reader:

            def apply(command: Command) -> None:
                apply_commands(machine, [command], 1, int(1000 * time.time()))

            apply(RegisterSession())
            keys = {"authority_certificate": b"-", "sealed_authority_key": b"-"}
            apply(InitialiseCluster(cluster=cluster, name="limits", keyring_version=1, shards=shards, **keys))
            yield apply, lambda: reader.answer(GetTopology(), index_min=0)


@section.case("Nodes", "Layout", "Layouts in use during rebalancing")
def most_nodes() -> str:
    devices = list_devices(1_000, 5, 10)
    layout = encode_layout(plan_layout(devices, epoch=LayoutEpoch(1), previous=None, held_for=(6,)))
    with open_control_group() as (apply, read_topology):

        def add_node(number: int) -> None:
            addresses = NodeAddresses(grpc=f"n{number}.example:1", s3="", admin="")
            keys = {"sealing_key": b"-", "sealed_keyring": b"-", "keyring_version": 1}
            apply(AddNode(node=NodeId(number), name=f"n{number}", addresses=addresses, domain=Domain(), **keys))

        def add_layout(epoch: int, content: bytes) -> None:
            apply(ApplyLayout(epoch=LayoutEpoch(epoch), layout=content))

        for number in range(1, 1_001):
            add_node(number)
        for device in devices:
            apply(AddDevice(device=DeviceId(device.device), node=device.node, weight=100, capacity_bytes=TIB))
        expect_refusal(lambda: add_node(1_001), "1000")
        expect_refusal(lambda: add_layout(1, bytes(960 * KIB + 1)), str(960 * KIB))
        add_layout(1, layout)
        for epoch in range(2, 65):
            add_layout(epoch, bytes((6 * MIB - len(layout)) // 63))
        expect_refusal(lambda: add_layout(65, b"-"), "64")
        topology = read_topology()
    expect("the topology", (len(topology.nodes), len(topology.devices)), (1_000, 10_000))
    return "1,000 nodes, 10,000 devices and 64 layouts, in the state machine"


@section.case("Regions")
def most_regions() -> str:
    def invite(config: FederationConfig, name: str) -> FederationConfig:
        return config_changes.invite(
            config, Invitation(token=name, name=name, witness=False, priority=0, expires_unix_ms=1), 0
        )

    config = FederationConfig(identity="limits", revision=1)
    for name in (f"region{number}" for number in range(32)):
        endpoints = (f"{name}.example:1",)
        config = config_changes.admit(invite(config, name), name, cluster=name, endpoints=endpoints, authorities="")
    expect("the members", len(config.members()), 32)
    expect_refusal(lambda: invite(config, "past"), "32")
    return "32, in the shared configuration alone"


@section.case("Devices", store="devices", options=("--devices", "16"))
def most_devices(store: Store) -> str:
    def describe_device(number: int) -> str:
        (path := store.folder / f"device{number}").mkdir()
        return f'\n[[device]]\npath = "{path}"\n'

    with store.stopped():
        store.config.write_text(store.config.read_text() + "".join(map(describe_device, range(16, 64))))
    until("all devices are known", lambda: len(store.dwctl("cluster", "status", check=False)["devices"]) == 64)
    write_and_read(store, [f"spread-{number}" for number in range(4)], MIB)
    (past := store.folder / "past.toml").write_text(store.config.read_text() + describe_device(64))

    def check_config() -> None:
        command = [sys.executable, "-m", "dwd.node.cli", "check-config", "--config", str(past)]
        if (checked := subprocess.run(command, capture_output=True, text=True, check=False)).returncode:
            raise Refused(checked.stdout + checked.stderr)

    expect_refusal(check_config, "at most 64")
    return "64"


@section.case("Shards", store="shards", options=("--shards", "64"))
def most_shards(store: Store) -> str:
    """The limit stops automatic splits only, so nothing is refused."""
    write_and_read(store, [f"{letter}-spread" for letter in "0123456789abcdefghijklmnopqrstuvwxyz"], KIB)
    expect("the shards", len(store.dwctl("shard", "list")["shards"]), 64)
    store.dwctl("cluster", "status")
    return "64"


def write_and_read(store: Store, buckets: list[str], size: int) -> None:
    def use(bucket: str) -> None:
        store.s3.create_bucket(Bucket=bucket)
        for key in map(str, range(200 // len(buckets))):
            store.s3.put_object(Bucket=bucket, Key=key, Body=NOISE[:size])
            expect("the content is right", store.s3.get_object(Bucket=bucket, Key=key)["Body"].read() == NOISE[:size])

    map_parallel(use, buckets)


@section.case("Shard merge", store="cluster")
def largest_merge(store: Store) -> str:
    count = store.scale(100_000, 5_000)
    store.s3.create_bucket(Bucket="merged")
    store.s3.put_object(Bucket="merged", Key="model/1", Body=b"-")
    with store.stopped() as cluster:
        asyncio.run(Seeder(cluster, "merged").seed({1: range(count)}))
    store.dwctl("shard", "split", "1", "--at", "merged/1/8", "--yes")
    first = str(store.dwctl("shard", "list")["shards"][0]["group"])
    if not store.quick:
        expect_refusal(lambda: store.dwctl("shard", "merge", first, "--yes"), "100,001", "--force")
    store.s3.delete_object(Bucket="merged", Key="model/1")
    store.dwctl("shard", "merge", first, "--yes")
    expect("the objects", int(store.dwctl("bucket", "show", "merged")["objects"]), count)
    store.s3.head_object(Bucket="merged", Key=hash_key("1", count - 1))
    return f"{count:,} objects"


@section.case("Settings", store="cluster")
def most_settings(store: Store) -> str:
    admin, pb = store.admin, store.admin.settings_pb
    buckets = [f"set-{number}" for number in range(501)]
    map_parallel(lambda bucket: store.s3.create_bucket(Bucket=bucket), buckets)

    def change(count: int, value: str) -> None:
        wishes = [pb.SettingWish(name="classes.detect_percent", value=value, bucket=name) for name in buckets[:count]]
        admin.change(admin.settings.ChangeSettings, pb.SettingsChangeRequest(wishes=wishes))

    for value in "123":
        change(500, value)
    expect_refusal(lambda: change(501, "4"), "500")
    history = admin.ask(admin.settings.ListSettingVersions, pb.ListSettingVersionsRequest())
    expect("the history", sum(len(version.changes) for version in history.versions), 1_000)
    rollback = pb.SettingsRollback(to=history.version - 1)
    admin.change(admin.settings.ChangeSettings, pb.SettingsChangeRequest(rollback=rollback))
    listed = admin.ask(admin.settings.ListClusterSettings, pb.ListClusterSettingsRequest(name="classes.detect_percent"))
    expect("the values", sum(setting.value == "2" for setting in listed.settings), 500)
    return "three changes of 500, and a rollback"


@section.case("Strong buckets", store="strong")
def most_strong_buckets(store: Store) -> str:
    buckets = [f"strong-{number}" for number in range(store.scale(100, 5))]
    with add_region(store) as other:

        def make_strong(bucket: str) -> None:
            store.s3.create_bucket(Bucket=bucket)
            request = store.admin.bucket_regions_pb.SetBucketRegionsRequest(bucket=bucket, consistency="strong")
            store.admin.change(store.admin.bucket_regions.SetBucketRegions, request)

        def try_put(bucket: str) -> bool:
            with suppress(ClientError):
                return bool(store.s3.put_object(Bucket=bucket, Key="key", Body=bucket))
            return False

        map_parallel(make_strong, buckets, clients=20)
        for bucket in buckets:
            until(f"{bucket} accepts writes", partial(try_put, bucket))
            expect("the content", other.s3.get_object(Bucket=bucket, Key="key")["Body"].read(), bucket.encode())
        if not store.quick:
            expect_refusal(lambda: make_strong("past"), "100")
    return f"{len(buckets)}, in two regions"
