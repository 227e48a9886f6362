"""Examines this node's process, directories and certificates."""

from __future__ import annotations

import asyncio
from dataclasses import field, replace
from functools import partial
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError
from dwd.base.frozen import frozen
from dwd.base.machine import Listener
from dwd.base.user_files import read_keys
from dwd.features.context import FeatureContext, per_node
from dwd.features.diagnosis import benchmarks, system
from dwd.features.diagnosis.core.machine import Disk, Machine
from dwd.features.diagnosis.file_system import disk_fallbacks
from dwd.features.diagnosis.probes import Probes
from dwd.net.pki.peers import load_certificate
from dwd.net.pki.renewal import life_of
from dwd.runtime.config.installation import Installation
from dwd.runtime.system_errors import Meaning, meaning

LOOK_SECONDS = 3.0
SYNC_SAMPLES = 5


@frozen(kw_only=False)
class Examiner:
    """Examines the machine of one node."""

    installation: Installation
    probes: Probes = field(default_factory=Probes)

    async def examine(self, clock: Clock) -> Machine:
        """Looks at everything at once, for LOOK_SECONDS at most. A disk that fails is told as such. Raises DwError."""
        own = self.installation
        process, fallbacks, listeners, disks = await asyncio.gather(
            self.probes.run("process", system.process, seconds=LOOK_SECONDS),
            self._fallbacks(),
            asyncio.gather(*map(self._listener, own.listeners)),
            asyncio.gather(*(self._disk(path, clock) for path in (own.data, *own.devices))),
        )
        return Machine(
            node=own.name,
            process=process,
            descriptors_needed=own.descriptors_needed,
            gateway_workers=own.gateway_workers,
            loopback=own.loopback,
            disks=(replace(disks[0], holds_log=True), *disks[1:]),
            listeners=tuple(listeners),
            fallbacks=fallbacks,
        )

    async def _fallbacks(self) -> tuple[str, ...]:
        try:
            return await self.probes.run("fallbacks", self.installation.fallbacks, seconds=LOOK_SECONDS)
        except DwError:  # a process that is short of descriptors must still be able to say so
            return ()

    async def _disk(self, path: Path, clock: Clock) -> Disk:
        try:
            return await self.probes.run(f"look at {path}", partial(_looked_at, path, clock), seconds=LOOK_SECONDS)
        except Busy:  # the process is short of something, which says nothing of the disk
            return Disk(path=str(path))
        except DwError as error:
            return Disk(path=str(path), error=error.message)

    async def _listener(self, listener: Listener) -> Listener:
        if not listener.certificate:
            return listener
        path = Path(listener.certificate)
        try:
            life = life_of(
                load_certificate(await self.probes.run(f"read {path}", lambda: read_keys(path), seconds=LOOK_SECONDS))
            )
        except DwError:  # the listener keeps the certificate that it has, and logs why
            return listener
        return replace(listener, begins_unix_ms=life.begins_unix_ms, ends_unix_ms=life.ends_unix_ms)


@per_node
def examiner(context: FeatureContext) -> Examiner:
    return Examiner(context.get(Installation))


def _looked_at(path: Path, clock: Clock) -> Disk:
    found = system.disk(path)
    try:
        seconds = benchmarks.sync(path, clock, samples=SYNC_SAMPLES).value
        return replace(found, sync_seconds=seconds, fallbacks=disk_fallbacks(path))
    except OSError as error:
        if meaning(error.errno) is not Meaning.FULL:
            raise
        return replace(found, free=0)
