"""Nodes whose devices run in processes of their own, and what happens when these are hurt."""

import os
import resource
import shutil
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

import dwd
from dwctl.dev.layout import DevFolder
from dwd.base.units import MIB
from dwd.runtime.processes import find_lock_holder, is_zombie, resident_bytes
from tests.support.daemons.clients import Anywhere, client_at, content
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.install import Node

pytestmark = pytest.mark.integration
SIZE = 5 * MIB


class Store:
    def __init__(self, root: Path, nodes: int, **settings: str) -> None:
        self.cluster = Cluster(root, nodes)
        self.cluster.env |= {"DWD_BLOCKS_DEVICE_PROCESSES": "true", "DWD_GATEWAY_WORKER_SILENCE_SECONDS": "6"}
        self.cluster.env |= settings

    def up(self) -> None:
        self.client = Anywhere(self.cluster.up())
        self.client.call(lambda s3: s3.create_bucket(Bucket="bkt"))

    def devices(self) -> list[dict[str, Any]]:
        return self.cluster.dwctl("device", "list").good().json["devices"]

    def processes(self) -> list[int]:
        return [find_lock_holder(Path(one["path"]) / "lock") or 0 for one in self.devices()]

    def put(self, *keys: str) -> None:
        for key in keys:
            self.client.put("bkt", key, content(key, SIZE))

    def check(self, *keys: str) -> None:
        for key in keys:
            assert self.client.get("bkt", key) == content(key, SIZE)

    def metric(self, name: str, label: str = "") -> float:
        lines = []
        for node in self.cluster.document["nodes"]:
            with urlopen(f"http://{node['admin']}/metrics", timeout=60) as answer:
                lines += answer.read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(name) and label in line)

    def wait_active(self) -> None:
        until("all devices serve", lambda: {one["state"] for one in self.devices()} == {"active"})


@pytest.fixture
def store(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Store]:
    made = Store(tmp_path, 3, **getattr(request, "param", {}))
    try:
        made.up()
        yield made
    finally:
        made.cluster.down()


def tcp_sockets(process: int) -> int:
    inodes = {f"socket:[{line.split()[9]}]" for line in Path(f"/proc/{process}/net/tcp").read_text().splitlines()[1:]}
    return sum(os.path.realpath(one).rpartition("/")[2] in inodes for one in Path(f"/proc/{process}/fd").iterdir())


@pytest.mark.slow
def test_process_that_is_killed_in_the_middle_of_writes_loses_nothing(store: Store) -> None:
    daemons, first = [node["pid"] for node in store.cluster.document["nodes"]], store.processes()
    assert set(first).isdisjoint({0, *daemons})
    keys = [f"k{number}" for number in range(12)]
    with ThreadPoolExecutor(4) as pool:
        writes = [pool.submit(store.put, key) for key in keys]
        writes[0].result()
        os.kill(first[0], signal.SIGKILL)
        for write in writes:
            write.result()
    store.wait_active()
    assert store.processes()[0] not in {0, first[0]}
    assert store.processes()[1:] == first[1:]
    assert store.metric("dwd_devices_processes_replaced_total") == 1
    assert store.metric("dwd_process_descriptors_open", "device_process=") > 0
    assert store.metric("dwd_devices_transferred_bytes_total", 'operation="write"') > len(keys) * SIZE
    os.kill(first[1], signal.SIGKILL)
    store.check(*keys)


@pytest.mark.campaign
@pytest.mark.parametrize(
    "store", [{}, {"DWD_RPC_BULK": "off"}, {"DWD_RPC_BULK": "clear"}, {"DWD_GATEWAY_WORKERS": "1"}], indirect=True
)
def test_objects_reach_the_processes_by_every_way_and_outlive_a_restart(store: Store) -> None:
    store.put("a", "b", "c")
    store.check("a", "b", "c")
    way = store.cluster.env.get("DWD_RPC_BULK", "tls").replace("off", "grpc")
    assert store.metric("dwd_rpc_bulk_streams_total", f'way="{way}"') == store.metric("dwd_rpc_bulk_streams_total") > 0
    first = store.processes()
    assert any(map(tcp_sockets, first)) == (way != "grpc")
    store.cluster.dwctl("scrub", "start", "--full-speed", "--yes").good()
    assert all(one["fragments"] and one["scrub"]["last_fragments"] for one in store.devices())
    store.cluster.act("kill", "n1")
    until("the process has died with its daemon", lambda: not resident_bytes(first[0]) or is_zombie(first[0]))
    store.cluster.act("start", "n1")
    store.wait_active()
    store.cluster.act("kill", "n2")
    store.check("a", "b", "c")


@pytest.mark.campaign
def test_process_that_is_stopped_is_a_failed_device_until_it_is_replaced(store: Store) -> None:
    store.put("before")
    first = store.processes()[0]
    os.kill(first, signal.SIGSTOP)
    until("the device has failed", lambda: "does not respond" in store.devices()[0]["reason"])
    store.check("before")
    until("the process is replaced", lambda: store.processes()[0] not in {0, first})
    store.wait_active()
    store.put("after")
    store.check("before", "after")
    assert {one["state"] for one in store.cluster.dwctl("node", "list").good().json["nodes"]} == {"up"}


@pytest.mark.campaign
def test_process_without_memory_loses_nothing_and_is_replaced(store: Store) -> None:
    store.put("before")
    first = store.processes()[0]
    resource.prlimit(first, resource.RLIMIT_AS, (MIB, MIB))
    keys = [f"k{number}" for number in range(16)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(store.put, keys))
    until("the process is replaced", lambda: store.processes()[0] not in {0, first})
    store.wait_active()
    store.check("before", *keys)


@pytest.mark.campaign
def test_process_of_another_release_leaves_its_device_alone(tmp_path: Path) -> None:
    node = Node(tmp_path / "a", extra="[blocks]\ndevice_processes = true\n", source=tmp_path / "tree")
    shutil.copytree(Path(dwd.__file__).parent, tmp_path / "tree" / "dwd")
    node.init()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        s3 = client_at(node.s3_settings(), f"http://{node.s3}")
        s3.create_bucket(Bucket="bkt")
        s3.put_object(Bucket="bkt", Key="k", Body=content("k", SIZE))
        version, lock = tmp_path / "tree/dwd/base/version.py", node.data / "devices/d0/lock"
        version.write_text(version.read_text() + "# another build\n")
        os.kill(find_lock_holder(lock), signal.SIGKILL)
        until("the daemon has refused it", lambda: "a different version" in daemon.text())
        assert "a different version" in node.dwctl("device", "list").good().json["devices"][0]["reason"]
        assert not find_lock_holder(lock)
        assert daemon.end() == 0
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        assert s3.get_object(Bucket="bkt", Key="k")["Body"].read() == content("k", SIZE)


@pytest.mark.campaign
def test_bulk_sockets_of_the_processes_end_with_their_calls(store: Store) -> None:
    """A stopped node keeps its sockets open, but misses the pings of gRPC."""
    store.put("a", "b")
    processes, daemons = store.processes(), [node["pid"] for node in store.cluster.document["nodes"]]
    until("a socket reaches the process", lambda: store.put("c") or tcp_sockets(processes[2]))
    workers = store.cluster.dwctl("worker", "gateways").good().json["gateway_workers"]  # they have calls of their own
    stopped = [*daemons[:2], *filter(None, (one["pid"] for one in workers))]
    try:
        for process in stopped:
            os.kill(process, signal.SIGSTOP)
        until("the sockets have ended", lambda: not tcp_sockets(processes[2]))
    finally:
        for process in stopped:
            os.kill(process, signal.SIGCONT)


@pytest.mark.campaign
def test_next_process_writes_nothing_where_the_disk_is_gone(store: Store) -> None:
    store.put("a")
    path, first = Path(store.devices()[0]["path"]), store.processes()[0]
    away = path.rename(path.with_name("away"))
    path.mkdir()
    os.kill(first, signal.SIGKILL)
    until("the device is missing", lambda: store.devices()[0]["missing"])
    assert not list(path.iterdir())
    away.replace(path)
    store.wait_active()
    store.check("a")


@pytest.mark.campaign
@pytest.mark.parametrize(("nodes", "devices", "bulk"), [(1, 3, "tls"), (3, 1, "tls"), (3, 1, "off")])
def test_replaced_disk_is_rebuilt_by_its_own_process(tmp_path: Path, nodes: int, devices: int, bulk: str) -> None:
    store = Store(tmp_path, nodes, DWD_RPC_BULK=bulk)
    store.cluster.options = ("--devices", str(devices))
    try:
        store.up()
        store.put("a", "b", "c")
        disk = DevFolder(root=tmp_path).data("n1") / "devices" / "d0"
        store.cluster.act("stop", "n1")
        shutil.rmtree(disk)
        disk.mkdir()
        store.cluster.act("start", "n1")
        until("all is rebuilt", lambda: store.metric("dwd_blocks_repairs_total", 'outcome="whole"') >= 6, seconds=120)
        rebuilder = find_lock_holder(disk / "lock")
        assert "cygrpc" in Path(f"/proc/{rebuilder}/maps").read_text()  # only a rebuild loads it
        logs = "".join(log.read_text() for log in tmp_path.glob("*/*.log"))
        assert "rebuilding in the daemon" not in logs
        assert "one of its processes failed" not in logs
        os.kill(next(process for process in store.processes() if process not in {0, rebuilder}), signal.SIGKILL)
        store.check("a", "b", "c")
    finally:
        store.cluster.down()


@pytest.mark.slow
@pytest.mark.parametrize("in_processes", ["true", "false"])
def test_setting_says_whether_a_device_rotates(tmp_path: Path, in_processes: str) -> None:
    store = Store(tmp_path, 1, DWD_BLOCKS_DEVICE_PROCESSES=in_processes)
    try:
        config = store.cluster.up().config("n1")
        store.cluster.act("stop", "n1")
        text = f'{config.read_text()}\n[[device]]\npath = "{store.cluster.device("n1")}"\nrotating = true\n'
        config.write_text(f'{text}\n[[device]]\npath = "{tmp_path / "ssd"}"\nrotating = false\n')
        (tmp_path / "ssd").mkdir()
        store.cluster.act("start", "n1")

        def list_kinds() -> set[tuple[bool, bool]]:
            return {
                (one["path"].endswith("/ssd"), one["scrub"]["rotating"])
                for one in store.cluster.dwctl("scrub", "status").json["devices"]
                if one["scrub"]
            }

        until("only the first device rotates", lambda: list_kinds() == {(False, True), (True, False)})
    finally:
        store.cluster.down()
