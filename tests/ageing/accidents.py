"""The accidents of a host's first year. Each ends with the operator's remedy, after which the store must heal."""

import hashlib
import shutil
import signal
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from dwd.base.units import MIB
from tests.ageing.disks import DISK_BYTES, Disk, execute, unmount
from tests.ageing.store import Host, Store
from tests.golden import nodes as golden
from tests.support.daemons.harness import until

AT_RISK_SECONDS = 5.0
"""A single host may lose the writes of this time with its metadata disk."""


def restart(store: Store, host: Host) -> None:
    host.stop()
    store.pass_day_without(host)
    host.start()


def cut_power(store: Store, host: Host) -> None:
    store.client.work_for_a_day()
    host.kill()
    for disk in (host.metadata_disk, *host.disks):
        disk.cut_power()
        disk.remount()
    host.start()


def start_before_mounts(store: Store, host: Host) -> None:
    """Starts on empty directories that look mounted, as the bare mount points do inside a container."""
    host.stop()
    for disk in host.disks:
        disk.unmount()
        execute("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES},mode=755", "empty", disk.path)
    host.start()
    store.pass_day_without(host)
    store.pass_day_without(host)
    host.stop()
    for disk in host.disks:
        unmount(disk.path)
        disk.mount()
    host.start()


def exchange_mount_points(store: Store, host: Host) -> None:
    paths, devices = [disk.path for disk in host.disks], [_find_device(store, disk) for disk in host.disks]
    host.stop()
    for disk in host.disks:
        disk.unmount()
    for disk, path in zip(host.disks, paths[1:] + paths[:1], strict=True):
        disk.mount(path)
    host.start()
    until("the devices keep their IDs", lambda: [_find_device(store, disk) for disk in host.disks] == devices)


def fail_log_sync(store: Store, host: Host) -> None:
    """Fails a sync of the Raft log, restarts the service on the same page cache, and reboots a day later."""
    host.running.process.send_signal(signal.SIGSTOP)
    host.metadata_disk.refuse_appends(max((host.data / "log").glob("*.log")))
    host.running.process.send_signal(signal.SIGCONT)
    until("the failed sync stops the daemon", lambda: store.pass_day_without(host) or not host.is_running())
    host.metadata_disk.accept_appends()
    if host.try_start() or host.try_start():
        store.pass_days(1)
        host.stop()
    host.metadata_disk.remount()
    host.start()


def hang_disk(store: Store, host: Host) -> None:
    with store.draw(host.disks).frozen():
        store.pass_days(1)
        host.stop()
        host.start()
        store.pass_days(1)


def make_disk_read_only(store: Store, host: Host) -> None:
    disk = store.draw(host.disks)
    for mode in ("ro", "rw"):
        host.stop()
        disk.remount(mode)
        host.start()
        store.pass_days(2)


def lose_disk(store: Store, host: Host) -> None:
    """Follows docs/nodes.md#disks for a dead disk."""
    disk = store.draw(host.disks)
    device = _find_device(store, disk)
    disk.cut_power()
    store.pass_days(2)
    store.dwctl("device", "retire", device, "--force", "--yes")
    host.stop()
    disk.destroy()
    host.disks[host.disks.index(disk)] = store.create_disk().mount(disk.path)
    host.start()


def clone_disk(store: Store, host: Host) -> None:
    """Runs with a disk and its clone, then keeps only one of them, which may be the outdated one."""
    original = store.draw(host.disks)
    host.stop()
    original.unmount()
    clone = store.create_disk(copy_of=original).mount(host.root / "clone")
    original.mount()
    host.list_devices([clone, *host.disks])
    host.start()
    store.pass_days(2)
    host.stop()
    original.destroy()
    clone.unmount()
    host.disks[host.disks.index(original)] = clone.mount(original.path)
    host.list_devices(host.disks)
    host.start()


def mount_foreign_disk(store: Store, host: Host) -> None:
    disk = store.draw(host.disks)
    host.stop()
    disk.unmount()
    foreign = store.create_disk().mount(disk.path)
    with tempfile.TemporaryDirectory() as scratch:
        golden.unpack(golden.RELEASES[-1], Path(scratch))
        shutil.copytree(Path(scratch) / "data/devices/d0", foreign.path, dirs_exist_ok=True)
    hashes = _hash_files(foreign)
    host.start()
    store.pass_days(2)
    host.stop()
    assert _hash_files(foreign) == hashes, "the disk of another cluster was changed"
    foreign.destroy()
    disk.mount()
    host.start()


def fill_metadata_disk(store: Store, host: Host) -> None:
    """Another program fills the disk: first into its reserve, where deletes must work, and then completely."""
    with host.metadata_disk.filled(free_bytes=32 * MIB):
        store.pass_day_without(host)
        store.client.delete_some()
    with host.metadata_disk.filled(free_bytes=0):
        store.pass_day_without(host)
        store.client.check_all()
    assert host.is_running(), "the full disk stopped the daemon"


def make_metadata_read_only(store: Store, host: Host) -> None:
    host.stop()
    host.metadata_disk.remount("ro")
    _require_refusal(host, "Read-only file system")
    store.pass_day_without(host)
    host.metadata_disk.remount()
    host.start()


def lose_metadata_disk(store: Store, host: Host) -> None:
    store.client.work_for_a_day()
    if store.hosts == [host]:
        time.sleep(AT_RISK_SECONDS)
        store.client.write_at_risk()
    host.metadata_disk.cut_power()
    host.kill()
    host.metadata_disk.destroy()
    host.metadata_disk = store.create_disk().mount(host.metadata_disk.path)
    host.start()


def lose_identity(store: Store, host: Host) -> None:
    """A single host restores itself. In a cluster, a new host takes over the disks."""
    host.kill()
    shutil.rmtree(host.identity)
    if store.hosts == [host]:
        host.start()
        return
    store.hosts.remove(host)
    host.metadata_disk.destroy()
    for disk in host.disks:
        disk.unmount()
    store.dwctl("wait", f"node/{host.name}=down")
    successor = store.add_host(host.disks)
    until("the disks are taken over", lambda: all(_find_device(store, disk) for disk in successor.disks))
    store.dwctl("node", "replace", host.name, successor.name, "--yes")


ACCIDENTS: dict[str, Callable[[Store, Host], None]] = {
    "restart": restart,
    "power-cut": cut_power,
    "late-mounts": start_before_mounts,
    "exchanged-disks": exchange_mount_points,
    "failed-sync": fail_log_sync,
    "hung-disk": hang_disk,
    "read-only-disk": make_disk_read_only,
    "dead-disk": lose_disk,
    "cloned-disk": clone_disk,
    "foreign-disk": mount_foreign_disk,
    "full-metadata": fill_metadata_disk,
    "read-only-metadata": make_metadata_read_only,
    "dead-metadata": lose_metadata_disk,
    "lost-identity": lose_identity,
}


def _find_device(store: Store, disk: Disk) -> str:
    """Returns the ID of the active device on the disk, or an empty string."""
    active = {device["path"]: device["id"] for device in store.read_status()["devices"] if device["state"] == "active"}
    return active.get(str(disk.path), "")


def _require_refusal(host: Host, reason: str) -> None:
    logged = len(host.running.text())
    assert not host.try_start(), f"{host.name} started"
    assert reason in (message := host.running.text()[logged:]), message


def _hash_files(disk: Disk) -> dict[Path, bytes]:
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in disk.path.rglob("*") if path.is_file()}
