"""Examines this node's process, directories, file systems and certificates."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Callable
from contextlib import suppress
from dataclasses import field, replace
from functools import cache, partial
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.errors import Busy, Corrupt, DwError
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP
from dwd.base.machine import Fallback, Listener
from dwd.base.units import KIB
from dwd.base.user_files import read_keys
from dwd.features.context import FeatureContext, per_node
from dwd.features.diagnosis import benchmarks, system
from dwd.features.diagnosis.core.machine import Disk, Machine
from dwd.meta.store.databases import get_group_directory, list_stored_groups
from dwd.meta.store.generations import Generations
from dwd.net.pki.peers import load_certificate
from dwd.net.pki.renewal import get_validity_period
from dwd.runtime import libc, portable
from dwd.runtime.config.installation import Installation
from dwd.runtime.disk_probes import Probes
from dwd.runtime.os_files import OsFiles
from dwd.runtime.system_errors import Meaning, classify_errno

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
            self.probes.run("process", system.describe_process, seconds=LOOK_SECONDS),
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
    disk = system.describe_disk(path)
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
