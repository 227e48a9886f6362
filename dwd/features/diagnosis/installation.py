"""Examines this node's process, directories, file systems and certificates."""

from __future__ import annotations

import asyncio
import errno
import tempfile
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import field, replace
from functools import cache, partial
from pathlib import Path
from typing import Any, TypeVar, cast

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DeadlineExceeded, DwError
from dwd.base.frozen import frozen
from dwd.base.machine import Fallback, Listener
from dwd.base.units import KIB, format_duration
from dwd.base.user_files import read_keys
from dwd.features.context import FeatureContext, per_node
from dwd.features.diagnosis import benchmarks, system
from dwd.features.diagnosis.core.machine import Disk, Machine
from dwd.net.pki.peers import load_certificate
from dwd.net.pki.renewal import get_validity_period
from dwd.runtime import libc, portable
from dwd.runtime.config.installation import Installation
from dwd.runtime.system_errors import Meaning, build_shortage_error, classify_errno, translate_os_error

LOOK_SECONDS = 3.0
SYNC_SAMPLES = 5
PROBE_BYTES = 4 * KIB
T = TypeVar("T")


class Probes:
    """Runs disk probes, which may block forever, without tying up the daemon's threads. Use it on one event loop.

    Invariant: each probe name has at most one thread, and concurrent callers share its result. A hung disk therefore
    costs one thread, however often it is probed.
    """

    def __init__(self) -> None:
        self._running: dict[str, asyncio.Future[Any]] = {}

    async def run(self, name: str, work: Callable[[], T], *, seconds: float) -> T:
        """Runs `work` in a thread and returns its result.

        Raises DeadlineExceeded, Busy and the errors of `work`, with OSError translated to DwError.
        """
        running = self._running.get(name) or self._start(name, work)
        done, _ = await asyncio.wait([running], timeout=seconds)
        if not done:
            raise DeadlineExceeded("diagnosis.no_answer", f"no response within {format_duration(seconds)}")
        outcome = running.result()
        if isinstance(outcome, OSError):
            raise translate_os_error(outcome, "probing") from outcome
        if isinstance(outcome, Exception):
            raise outcome
        return cast("T", outcome)

    def _start(self, name: str, work: Callable[[], object]) -> asyncio.Future[Any]:
        loop = asyncio.get_running_loop()

        def probe() -> None:
            try:
                outcome = work()
            except Exception as error:  # noqa: BLE001 - whoever waits raises it
                outcome = error
            with suppress(RuntimeError):  # the loop was closed meanwhile
                loop.call_soon_threadsafe(lambda: self._running.pop(name).set_result(outcome))

        try:
            threading.Thread(target=probe, name="dwd-probe", daemon=True).start()
        except RuntimeError as error:
            raise build_shortage_error(errno.EAGAIN, "starting a probe") from error
        self._running[name] = loop.create_future()
        return self._running[name]


@frozen(kw_only=False)
class Examiner:
    """Examines the machine of one node."""

    installation: Installation
    probes: Probes = field(default_factory=Probes)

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
            loopback=installation.loopback,
            disks=(replace(disks[0], holds_log=True), *disks[1:]),
            listeners=tuple(listeners),
            fallbacks=fallbacks,
        )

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
    return Examiner(context.get(Installation))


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
