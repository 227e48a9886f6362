"""Examines this node's process, directories, file systems and certificates.

The functions that read from Linux block. A sandbox may hide files under /proc and /sys. Unreadable values are omitted
without an error.

Source: proc(5) and sysfs(5).
"""

import asyncio
import os
import platform
import re
import resource
import tempfile
from collections.abc import Callable
from contextlib import suppress
from dataclasses import field, replace
from functools import cache, partial
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.disk_sets import get_disk_name, list_disks
from dwd.base.errors import Busy, Corrupt, DwError
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP
from dwd.base.machine import Fallback, Listener
from dwd.base.units import KIB
from dwd.base.user_files import read_keys
from dwd.features.context import FeatureContext, per_node
from dwd.features.diagnosis import benchmarks
from dwd.features.diagnosis.core.machine import Disk, Machine, Process
from dwd.meta.store.databases import get_group_directory, list_stored_groups
from dwd.meta.store.generations import Generations
from dwd.net.pki.peers import load_certificate
from dwd.net.pki.renewal import get_validity_period
from dwd.runtime import libc, portable
from dwd.runtime.config.installation import Installation
from dwd.runtime.disk_probes import Probes
from dwd.runtime.disks import find_disk_sets
from dwd.runtime.mounts import find_mount
from dwd.runtime.os_files import OsFiles
from dwd.runtime.resources import ROOT, cores, memory_bytes, read_kernel_file
from dwd.runtime.system_errors import Meaning, classify_errno, count_open_descriptors

LOOK_SECONDS = 3.0
SYNC_SAMPLES = 5
PROBE_BYTES = 4 * KIB


@frozen(kw_only=False)
class Examiner:
    """Examines the machine of one node."""

    installation: Installation
    probes: Probes = field(default_factory=Probes)
    get_stored_chain: Callable[[], bytes] = bytes
    """Returns the cluster's certificate chain, if S3 serves it."""

    async def examine(self, clock: Clock) -> Machine:
        """Runs all probes concurrently, for at most LOOK_SECONDS. Disk errors go into the result. Raises DwError."""
        installation = self.installation
        process, fallbacks, listeners, disks = await asyncio.gather(
            self.probes.run("process", describe_process, seconds=LOOK_SECONDS),
            self._probe_fallbacks(),
            asyncio.gather(*map(self._probe_listener, installation.listeners)),
            asyncio.gather(*(self._probe_disk(path, clock) for path in (installation.data, *installation.devices))),
        )
        return Machine(
            node=installation.name,
            process=process,
            descriptors_needed=installation.descriptors_needed,
            gateway_workers=installation.gateway_workers,
            device_processes=installation.device_processes,
            bulk_sockets_max=installation.bulk_sockets_max,
            grpc_connections_max=installation.grpc_connections_max,
            loopback=installation.loopback,
            disks=(replace(disks[0], holds_log=True), *disks[1:]),
            listeners=tuple(listeners),
            fallbacks=fallbacks,
        )

    async def measure_shards(self, groups: Path) -> int:
        """Returns the size of the shards' databases in the directory, or 0 if the disk does not answer."""
        try:
            return await self.probes.run("shards", partial(_measure_shards, groups), seconds=LOOK_SECONDS)
        except DwError:
            return 0

    async def _probe_fallbacks(self) -> tuple[str, ...]:
        try:
            return await self.probes.run("fallbacks", self.installation.fallbacks, seconds=LOOK_SECONDS)
        except DwError:  # a process that is short of descriptors must still be able to say so
            return ()

    async def _probe_disk(self, path: Path, clock: Clock) -> Disk:
        try:
            return await self.probes.run(f"look at {path}", partial(_inspect_disk, path, clock), seconds=LOOK_SECONDS)
        except Busy:  # the process lacks a resource, which is not the disk's fault
            return Disk(path=str(path))
        except DwError as error:
            return Disk(path=str(path), error=error.message)

    async def _probe_listener(self, listener: Listener) -> Listener:
        if listener.name == "s3" and (chain := self.get_stored_chain()):
            life = get_validity_period(load_certificate(chain))
            return replace(listener, encrypted=True, begins_unix_ms=life.begins_unix_ms, ends_unix_ms=life.ends_unix_ms)
        if not listener.certificate:
            return listener
        path = Path(listener.certificate)
        try:
            life = get_validity_period(
                load_certificate(await self.probes.run(f"read {path}", lambda: read_keys(path), seconds=LOOK_SECONDS))
            )
        except DwError:  # the listener keeps the certificate that it has, and logs why
            return listener
        return replace(listener, begins_unix_ms=life.begins_unix_ms, ends_unix_ms=life.ends_unix_ms)


@per_node
def examiner(context: FeatureContext) -> Examiner:
    return Examiner(context.get(Installation), get_stored_chain=lambda: context.s3().stored_chain)


def _measure_shards(root: Path) -> int:
    files, size = OsFiles(), 0
    for group in list_stored_groups(files, root) - {CONTROL_GROUP, AUDIT_GROUP}:
        with suppress(Corrupt, FileNotFoundError):  # the replica is being replaced or removed
            if path := Generations(get_group_directory(root, group), files).live():
                size += path.stat().st_size
    return size


def _inspect_disk(path: Path, clock: Clock) -> Disk:
    disk = describe_disk(path)
    try:
        seconds = benchmarks.measure_sync(path, clock, samples=SYNC_SAMPLES).value
        return replace(disk, sync_seconds=seconds, fallbacks=probe_disk_fallbacks(path))
    except OSError as error:
        if classify_errno(error.errno) is not Meaning.FULL:
            raise
        return replace(disk, free=0)


@cache
def probe_disk_fallbacks(directory: Path) -> tuple[Fallback, ...]:
    """Tests the directory's file system, and returns the fallbacks that it needs for unsupported features.

    This call blocks. Raises OSError, in which case nothing is cached.
    """
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file, tempfile.TemporaryFile(dir=directory) as clone:
        file.write(bytes(PROBE_BYTES))
        descriptor = file.fileno()
        works = {
            Fallback.CACHED_READS: _is_supported(lambda: portable.read_nowait(descriptor, bytearray(PROBE_BYTES), 0)),
            # posix_fallocate would not show it, because glibc writes to every block where this call fails.
            Fallback.FALLOCATE: _is_supported(lambda: libc.call("fallocate", descriptor, 0, 0, PROBE_BYTES)),
            Fallback.REFLINKS: portable.reflink(descriptor, clone.fileno()),
            Fallback.DROP_CACHE: portable.drop_cache(descriptor, 0, 0),
        }
    return tuple(fallback for fallback, fast in works.items() if not fast)


def describe_process(root: Path = ROOT) -> Process:
    """Describes this process. `root` is where /proc and /sys are found."""
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    try:
        used = count_open_descriptors()
    except OSError:
        used = limit
    children = _list_children(root)
    statuses = [read_kernel_file(folder / "status") for folder in (root / "proc/self", *children)]
    return Process(
        descriptors_limit=limit,
        descriptors_open=max([used, *map(_count_descriptors, children)]),
        memory_limit=memory_bytes(root),
        resident=sum(_parse_kibibytes(status, "VmRSS") for status in statuses) * KIB,
        swapped=sum(_parse_kibibytes(status, "VmSwap") for status in statuses) * KIB,
        cores=cores(root),
        boot=read_kernel_file(root / "proc/sys/kernel/random/boot_id"),
        system=f"{platform.system()} {platform.release()} {platform.machine()}, Python {platform.python_version()}",
    )


def _list_children(root: Path) -> list[Path]:
    """Returns the /proc directory of each gateway worker and device process. They share the daemon's limits."""
    numbers = read_kernel_file(root / f"proc/self/task/{os.getpid()}/children").split()
    return [root / "proc" / number for number in numbers]


def _count_descriptors(process: Path) -> int:
    try:
        return sum(1 for _ in (process / "fd").iterdir())
    except OSError:  # it has exited, or is sandboxed
        return 0


def describe_disk(path: Path, root: Path = ROOT) -> Disk:
    """Describes the disk that holds `path`. Raises OSError if the directory is inaccessible."""
    device, space = path.stat().st_dev, os.statvfs(path)
    number = f"{os.major(device)}:{os.minor(device)}"
    block = (root / "sys/dev/block" / number).resolve()
    if (block / "partition").exists():
        block = block.parent
    names = sorted(map(get_disk_name, list_disks(find_disk_sets(path, device, "", root))))
    chosen = re.search(r"\[(.+)]", read_kernel_file(block / "queue/scheduler"))
    return Disk(
        path=str(path),
        name=block.name if block.exists() else "+".join(names),
        file_system=_find_file_system(path.resolve(), root),
        rotational={"0": False, "1": True}.get(read_kernel_file(block / "queue/rotational")),
        scheduler=chosen[1] if chosen else "",
        free=space.f_bavail * space.f_frsize,
        total=(space.f_blocks - space.f_bfree + space.f_bavail) * space.f_frsize,
    )


def _is_supported(attempt: Callable[[], object]) -> bool:
    try:
        attempt()
    except BlockingIOError:  # a cache miss still shows that the call is supported
        pass
    except OSError as error:
        if error.errno not in libc.UNSUPPORTED:
            raise
        return False
    return True


def _find_file_system(path: Path, root: Path) -> str:
    mount = find_mount(path, read_kernel_file(root / "proc/self/mountinfo"))
    return "" if mount is None else mount.file_system


def _parse_kibibytes(status: str, name: str) -> int:
    match = re.search(rf"^{name}:\s*(\d+) kB", status, re.MULTILINE)
    return int(match[1]) if match else 0
