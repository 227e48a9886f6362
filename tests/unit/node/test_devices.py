"""Which device a directory is: new, the same, moved, cloned, replaced, or merely not mounted."""

import asyncio
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack

import pytest

from dwd.base.errors import Conflict, VersionRefused
from dwd.base.ids import CONTROL_GROUP, ClusterId, hex_id
from dwd.blocks.devices.host import DeviceHost
from dwd.blocks.devices.marker import MARKER, format_device, lock_directory
from dwd.blocks.devices.service import LocalFragments
from dwd.meta.core.control.commands import (
    AddNode,
    ReturnDevice,
    SetDeviceState,
    SetNodeLiveness,
    SetNodeStanding,
    SetSetting,
)
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.rows import DeviceState, Domain, Liveness, NodeAddresses, NodeStanding
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import NEWEST
from dwd.node.blocks import device_inspection, device_membership, device_monitor, device_opener
from dwd.node.blocks.device_membership import DeviceMembership
from dwd.node.blocks.device_monitor import DeviceMonitor
from dwd.node.blocks.device_opener import DeviceOpener, DeviceSetup
from dwd.node.blocks.devices import DeviceSet
from dwd.node.data_dir.starts import StartTokens
from dwd.node.membership.announce import AnnounceWorker
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.config.paths import Paths
from dwd.runtime.config.sections import Device as DeviceSettings
from dwd.runtime.os_files import OsFiles
from dwd.runtime.tasks import Tasks
from tests.support.fakes.meta_group import CLUSTER, Group
from tests.support.fakes.waiting import until

PLACE = {"addresses": NodeAddresses(grpc="g", s3="s", admin="a"), "domain": Domain(zone="z")}


class Clock(SystemClock):
    def __init__(self, group):
        self.group = group

    def unix_ms(self):
        return self.group.now_ms


class Site:
    """A real control group, and the device workers of two nodes through restarts."""

    def __init__(self, folder):
        self.folder, self.view, self.files = folder, self, OsFiles()
        self.group = Group(folder / "control", CONTROL_GROUP)
        self.clock = Clock(self.group)
        for version in range(self.group.machine.version(), NEWEST):
            self.group.send(SetVersion(version=version + 1))
        for node in (1, 2):
            self.group.send(AddNode(node=node, name=f"n{node}", sealing_key=b"k", sealed_keyring=b"r", **PLACE))
        self.mounted, self.inner_paths, self.rebuildable, self.failures = set(), {}, False, []
        self.stack = AsyncExitStack()

    def topology(self):
        return self.group.ask(GetTopology())

    async def control(self, command, *, deadline):
        self.group.send(command)

    async def refresh_view(self, *, deadline):
        pass

    async def can_rebuild(self, devices):
        return self.rebuildable

    def states(self, *devices):
        return [self.topology().device(device).state.name.lower() for device in devices]

    def paths(self, node=1):
        return Paths(identity=self.folder / f"identity{node}", data=self.folder / f"data{node}")

    async def start(self, *directories, node=1, fresh=False, settle=True):
        await self.stop()
        self.group.now_ms += 1_000
        host = DeviceHost(LocalFragments(self.clock), self.files, self.clock)
        setup = DeviceSetup(
            files=self.files,
            vfs="",
            paths=self.paths(node),
            cluster=CLUSTER,
            make_pool=lambda: self.stack.enter_context(ThreadPoolExecutor(2)),
            rng=SystemRng(),
            volume_bytes=1 << 20,
            reserve_share=0.0,
            data_is_fresh=fresh,
            starts=StartTokens(self.paths(node), self.files, SystemRng()),
            open=host.open,
            remove=host.fragments.remove,
        )
        opener = DeviceOpener(setup, [DeviceSettings(path=path) for path in directories], [])
        self.stack.push_async_callback(host.close)
        tasks = await self.stack.enter_async_context(Tasks("devices", lambda _, error: self.failures.append(error)))
        self.monitor, self.devices = DeviceMonitor(opener=opener, tasks=tasks), DeviceSet(opener.slots)
        await self.monitor.start()
        common = {"node": node, "meta": self, "clock": self.clock}
        self.workers = (
            DeviceMembership(**common, monitor=self.monitor, can_rebuild=self.can_rebuild),
            AnnounceWorker(
                **common, **PLACE, devices=self.devices.describe_devices, believe=self.devices.clear_suspicion
            ),
        )
        if settle:
            await self.settle()
        return opener.slots

    async def settle(self):
        for _ in range(2):
            await asyncio.gather(*map(self.monitor.check_soon, self.devices.slots))
            for worker in self.workers:
                await worker.work()

    async def stop(self):
        await self.stack.aclose()

    async def create(self, *directories):
        """Formats the directories, stops the node, and returns their devices."""
        devices = [slot.device.id for slot in await self.start(*directories)]
        await self.stop()
        return devices


@pytest.fixture
async def site(tmp_path, monkeypatch):
    site = Site(tmp_path)
    monkeypatch.setattr(device_inspection, "_is_mount_point", lambda path: path in site.mounted)
    monkeypatch.setattr(device_inspection, "_find_inner_path", lambda path: site.inner_paths.get(path, "/"))
    monkeypatch.setattr(device_opener, "SURVEY_SECONDS", 60)
    monkeypatch.setattr(device_monitor, "NEXT_DEVICE_SECONDS", 60)
    yield site
    await site.stop()
    site.group.close()
    assert not site.failures


@pytest.fixture
def d0(tmp_path):
    return tmp_path / "d0"


@pytest.fixture
def d1(tmp_path):
    return tmp_path / "d1"


def unmount(path):
    path.rename(path.with_suffix(".disk"))
    path.mkdir()


def mount(disk, at):
    shutil.rmtree(at)
    disk.with_suffix(".disk").rename(at)


async def test_empty_directory_is_missing_until_its_disk_returns(site, d0):
    (device,) = await site.create(d0)
    unmount(d0)
    await site.start(d0)
    assert (site.states(device), list(d0.iterdir()), site.devices.describe_devices()[0].missing) == (
        ["failed"],
        [],
        True,
    )
    mount(d0, d0)
    await site.settle()
    assert (site.states(device), site.devices.describe_devices()[0].missing) == (["active"], False)


async def test_replaced_disk_is_taken_back_when_it_returns(site, d0):
    (old,) = await site.create(d0)
    unmount(d0)
    (d0 / "lost+found").mkdir()
    site.rebuildable = True
    new = (await site.start(d0))[0].id
    assert site.states(old, new) == ["lost", "active"]
    await site.stop()
    mount(d0, d0)
    site.rebuildable = False
    await site.start(d0)
    assert site.states(old, new) == ["active", "failed"], "the hidden directory has the only copy of something"
    site.rebuildable = True
    await site.start(d0)
    assert site.states(old, new) == ["active", "lost"]


async def test_empty_directory_is_formatted_when_its_device_is_retired(site, d0):
    (old,) = await site.create(d0)
    unmount(d0)
    (slot,) = await site.start(d0)
    site.group.send(SetDeviceState(device=old, state=DeviceState.RETIRED))
    await site.settle()
    assert site.states(old, slot.id) == ["retired", "active"]


@pytest.mark.parametrize("accident", ["unmounted", "container", "absent", "no marker", "while running"])
async def test_directory_is_not_formatted_when_it_is_no_new_disk(site, d0, accident):
    site.mounted.add(d0)
    site.rebuildable = True
    (device,) = await site.create(d0)
    if accident == "while running":
        await site.start(d0)
    unmount(d0)
    match accident:
        case "unmounted":
            site.mounted.clear()
        case "container":
            site.inner_paths[d0] = "/mnt/disk0"
        case "absent":
            d0.rmdir()
        case "no marker":
            (d0 / "volumes").mkdir()
    await (site.settle() if accident == "while running" else site.start(d0))
    assert (site.states(device), (d0 / MARKER).exists()) == (["failed"], False)


async def test_bare_mount_point_is_used_only_after_retiring_and_a_restart(site, d0):
    (device,) = await site.create(d0)
    unmount(d0)
    site.inner_paths[d0] = "/mnt/disk0"
    (slot,) = await site.start(d0)
    site.group.send(SetDeviceState(device=device, state=DeviceState.RETIRED))
    await site.settle()
    assert slot.device is None
    assert (await site.start(d0))[0].device.serves


@pytest.mark.parametrize("running", [False, True])
async def test_disks_keep_their_ids_when_they_exchange_paths(site, d0, d1, running):
    site.rebuildable = True
    first, second = await site.create(d0, d1)
    if running:
        await site.start(d0, d1)
    unmount(d0), unmount(d1), mount(d0, d1), mount(d1, d0)
    await (site.settle() if running else site.start(d0, d1))
    assert [slot.device.id for slot in site.devices.slots] == [second, first]
    assert site.states(first, second) == ["active", "active"]


@pytest.mark.parametrize("accident", ["shifted", "record lost", "record damaged"])
async def test_empty_directory_waits_when_it_could_be_any_absent_disk(site, d0, d1, accident):
    await site.create(d0, d1)
    unmount(d0)
    if accident == "shifted":
        unmount(d1), mount(d0, d1)
    elif accident == "record lost":
        site.paths().known_devices.unlink()
    else:
        site.paths().known_devices.write_text("{nonsense")
    await site.start(d0, d1)
    empty, intact = await site.start(d0, d1)
    assert (list(d0.iterdir()), intact.device.serves) == ([], True)
    site.rebuildable = True
    await site.settle()
    assert empty.device.serves


@pytest.mark.parametrize("clone_is_at_the_old_path", [False, True])
async def test_clone_is_not_used_beside_its_original(site, d0, d1, clone_is_at_the_old_path):
    (device,) = await site.create(d1)
    shutil.copytree(d1, d0)
    original, clone = d1, d0
    if clone_is_at_the_old_path:
        await site.create(d1)
        unmount(d0), unmount(d1), mount(d0, d1), mount(d1, d0)
        original, clone = d0, d1
    await site.start(d0, d1)
    assert [opened.path for opened in site.devices.list_open_devices()] == [original]
    assert f"is a copy of device {hex_id(device)}" in site.devices.list_unused()[str(clone)]


@pytest.mark.parametrize("is_clone", [False, True])
async def test_disk_moves_to_another_node_only_when_its_own_is_down(site, d0, monkeypatch, is_clone):
    monkeypatch.setattr(device_membership, "COPY_AFTER_SECONDS", 0 if is_clone else 600)
    (device,) = await site.create(d0)
    await site.start(d0, node=2)
    assert "belongs to n1" in site.devices.list_unused()[str(d0)]
    with pytest.raises(Conflict, match="works on another node"):
        site.group.send(ReturnDevice(device=device, node=2))
    site.group.send(SetNodeLiveness(node=1, liveness=Liveness.DOWN))
    await site.start(d0, node=2)
    assert site.topology().device(device).node == (1 if is_clone else 2)
    site.group.send(SetDeviceState(device=device, state=DeviceState.FAILED))
    site.group.now_ms += device_membership.COPY_WAITS_MS
    await site.settle()
    assert (site.topology().device(device).node, site.devices.list_unused()) == (2, {})
    await site.stop()
    unmount(d0)
    site.rebuildable = True
    await site.start(d0)
    assert site.states(device) == ["active"], "its former node no longer speaks for it"


async def test_lost_device_stays_lost_while_its_node_is_being_removed(site, d0):
    (slot,) = await site.start(d0)
    site.group.send(SetNodeStanding(node=1, standing=NodeStanding.DRAINING))
    site.group.send(SetDeviceState(device=slot.id, state=DeviceState.LOST))
    await site.settle()
    assert site.states(slot.id) == ["lost"]
    with pytest.raises(Conflict, match="leaving"):
        site.group.send(ReturnDevice(device=slot.id, node=1))


@pytest.mark.parametrize(("rebuildable", "state"), [(True, "retired"), (False, "draining")])
async def test_retired_disk_returns_only_when_blocks_need_it(site, d0, rebuildable, state):
    (device,) = await site.create(d0)
    site.group.send(SetDeviceState(device=device, state=DeviceState.RETIRED))
    site.rebuildable = rebuildable
    await site.start(d0)
    assert site.states(device) == [state]


@pytest.mark.parametrize("restarts", [False, True])
async def test_retired_disk_returns_when_blocks_need_it_only_later(site, d0, restarts):
    (device,) = await site.create(d0)
    site.group.send(SetDeviceState(device=device, state=DeviceState.RETIRED))
    site.rebuildable = True
    await site.start(d0)
    assert site.states(device) == ["retired"]
    site.rebuildable = False
    site.group.send(SetSetting(name="any", value="change"))
    await (site.start(d0) if restarts else site.settle())
    assert site.states(device) == ["draining"]


async def test_disk_of_another_cluster_stops_the_node_only_when_it_has_no_other(site, d0, d1):
    format_device(site.files, d0, ClusterId("cd" * 16), SystemRng())
    with pytest.raises(VersionRefused):
        await site.start(d0)
    assert (await site.start(d0, d1))[1].device.serves
    assert "belongs to cluster" in site.devices.list_unused()[str(d0)]


async def test_node_starts_when_a_hung_process_still_locks_its_device(site, d0):
    (device,) = await site.create(d0)
    lock = lock_directory(d0)
    await site.start(d0)
    assert site.states(device) == ["failed"]
    lock.close()
    await site.settle()
    assert site.states(device) == ["active"]


async def test_node_starts_while_one_disk_hangs(site, d0, d1, monkeypatch):
    await site.create(d0, d1)
    thawed = threading.Event()
    monkeypatch.setattr(device_inspection, "_is_mount_point", lambda path: path == d0 and not thawed.wait(60))
    monkeypatch.setattr(device_opener, "SURVEY_SECONDS", 0.01)
    monkeypatch.setattr(device_monitor, "NEXT_DEVICE_SECONDS", 0.01)
    hung, healthy = await site.start(d0, d1, settle=False)
    assert (hung.device, healthy.device.serves) == (None, True)
    thawed.set()
    await site.settle()
    assert hung.device.serves


async def test_device_inside_the_data_directory_is_replaced_with_it(site):
    path = site.paths().data / "devices" / "d0"
    (old,) = await site.create(path)
    shutil.rmtree(site.paths().data)
    await site.start(path)
    assert not path.exists(), "the data directory may be unmounted"
    await site.start(path, fresh=True)
    site.rebuildable = True
    (slot,) = await site.start(path)
    assert site.states(old, slot.id) == ["lost", "active"]


async def test_older_copy_is_suspect_until_the_cluster_knows(site, d0):
    await site.create(d0)
    shutil.copytree(d0, d0.with_suffix(".disk"))
    assert (await site.start(d0, settle=False))[0].suspect == ""
    await site.stop()
    mount(d0, d0)
    for _ in range(2):
        assert "older copy" in (await site.start(d0, settle=False))[0].suspect
    await site.settle()
    assert (await site.start(d0, settle=False))[0].suspect == ""


async def test_cluster_counts_a_device_as_failed_while_it_hangs(site, d0, monkeypatch):
    (slot,) = await site.start(d0)
    thawed = asyncio.Event()
    monkeypatch.setattr(slot.device, "check", thawed.wait)
    monkeypatch.setattr(device_monitor, "HUNG_SECONDS", 0)
    await site.monitor.work()
    await until(lambda: slot.is_hung)
    await site.workers[1].work()
    assert site.states(slot.id) == ["failed"]
    thawed.set()
    await site.settle()
    assert site.states(slot.id) == ["active"]


async def test_older_clone_does_not_take_over_while_its_original_is_unmounted(site, d0, d1):
    await site.create(d0)
    shutil.copytree(d0, d1)
    await site.create(d0)
    unmount(d0)
    await site.start(d0, d1)
    assert "is an older copy" in site.devices.list_unused()[str(d1)]
    mount(d0, d0)
    await site.settle()
    assert [opened.path for opened in site.devices.list_open_devices()] == [d0]


async def test_record_names_a_moved_device_once(site, d0, d1):
    """After a rollback, 1.2 would otherwise give the device up when it finds the former path empty."""
    (device,) = await site.create(d0)
    d0.rename(d1)
    await site.start(d0, d1)
    assert site.paths().known_devices.read_text().count(hex_id(device)) == 1


async def test_disk_stays_retired_when_it_was_retired_while_it_worked(site, d0):
    (slot,) = await site.start(d0)
    site.group.send(SetDeviceState(device=slot.id, state=DeviceState.RETIRED))
    await site.settle()
    await site.start(d0)
    assert site.states(slot.id) == ["retired"]


async def test_disk_returns_at_another_path_when_its_former_one_is_unreadable(site, d0, d1):
    device, _ = await site.create(d0, d1)
    unmount(d1)
    await site.start(d0, d1)
    unmount(d0), mount(d0, d1)
    (d0 / MARKER).write_text("unreadable")
    await site.settle()
    assert site.devices.slots[1].device.id == device


async def test_empty_directory_waits_when_the_record_and_all_disks_are_gone(site, d0):
    await site.create(d0)
    unmount(d0)
    site.paths().known_devices.unlink()
    await site.start(d0)
    assert not list(d0.iterdir())


async def test_new_node_formats_its_own_directory_beside_an_inherited_disk(site, d0, d1):
    await site.create(d0)
    assert (await site.start(d0, d1, node=2))[1].device.serves
