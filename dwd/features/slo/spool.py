"""Stores a node's batches of SLO counts on disk until the control Raft group has them.

    slo/STREAM.SEQUENCE   one batch as JSON; the file of the batch that is still being filled is replaced as it grows

Each start of the daemon begins a new stream of numbered batches. Files left by earlier streams are sent first,
unchanged.

Invariant: a batch does not change once it is closed for sending (sealed). The control group deduplicates batches by
stream and number, so sending a file again does not count it twice.
"""

import asyncio
import re
import threading
from collections import deque
from contextlib import suppress
from pathlib import Path

import structlog

from dwd.base.errors import Corrupt, DwError
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.units import MIB
from dwd.meta.core.control.slo_counters.commands import AddTallies, TallyCell
from dwd.runtime.files import Files
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.spool import SpoolDirectory

SPOOL_BYTES_MAX = 4 * MIB
"""The size limit of the spool. Above it, the oldest batches are dropped."""
_FILE = re.compile(r"[0-9a-f-]+\.[0-9]{10}")

_DROPPED = counter(
    "dwd.slo.batches.dropped",
    "Batches of SLO counts that were dropped before they reached the control group",
    "{batch}",
    labels=("reason",),
    needed_by=Audience.AUDITORS,
)
_log = structlog.get_logger("dwd.slo")


@frozen
class Spooled:
    """The contents of a spool file. This type may only gain fields, and those need defaults."""

    batch: AddTallies
    format: int = 1


@frozen(kw_only=False)
class _Sealed:
    name: str
    content: bytes
    since: int


class Spool:
    """A node's queue of unsent batches. If the disk fails, they are kept in memory only."""

    def __init__(self, files: Files, directory: Path, stream: str) -> None:
        self._directory, self._stream = SpoolDirectory(files, directory), stream
        self._sealed = deque[_Sealed]()
        self._bytes = 0
        self._sequence = 1
        self._failing = False
        self._writing = threading.Lock()
        """Serializes writes, because a write continues on its thread after its caller is canceled."""

    def __len__(self) -> int:
        return len(self._sealed)

    @property
    def oldest_unsent_time(self) -> int | None:
        """The first minute of the oldest sealed batch, in Unix seconds."""
        return self._sealed[0].since if self._sealed else None

    async def load(self) -> None:
        """Loads the batches left by earlier runs of the daemon."""
        for sealed in await asyncio.to_thread(self._read_all):
            self._sealed.append(sealed)
            self._bytes += len(sealed.content)

    async def save(self, cells: tuple[TallyCell, ...]) -> None:
        """Makes the batch that is being filled durable."""
        _ = await asyncio.to_thread(self._write, self._build_batch(cells))

    async def seal(self, cells: tuple[TallyCell, ...]) -> None:
        """Closes the current batch with the counts in `cells`, and queues it for sending.

        If the call is canceled, the batch stays open.
        """
        self._sealed.append(sealed := await asyncio.to_thread(self._write, self._build_batch(cells)))
        self._sequence += 1
        self._bytes += len(sealed.content)

    async def trim(self) -> None:
        while self._bytes > SPOOL_BYTES_MAX:
            await self.remove(self.oldest(), dropped="overflow")

    def oldest(self) -> AddTallies:
        """Returns the next batch to send. The spool must not be empty."""
        return from_json(Spooled, self._sealed[0].content).batch

    async def remove(self, batch: AddTallies, *, dropped: str = "") -> None:
        """Removes `batch` if it is still the oldest. `dropped` gives the reason if it was not delivered."""
        if not self._sealed or self._sealed[0].name != _format_name(batch):
            return
        gone = self._sealed.popleft()
        self._bytes -= len(gone.content)
        if dropped:
            _DROPPED.add(reason=dropped)
        with suppress(DwError, OSError):
            await asyncio.to_thread(self._directory.remove, gone.name)

    def _build_batch(self, cells: tuple[TallyCell, ...]) -> AddTallies:
        return AddTallies(stream=self._stream, sequence=self._sequence, cells=cells)

    def _write(self, batch: AddTallies) -> _Sealed:
        content = to_json(Spooled(batch=batch))
        with self._writing:
            try:
                self._directory.write(_format_name(batch), content)
            except (DwError, OSError) as error:
                if not self._failing:
                    _log.warning("SLO counts are kept in memory only", error=str(error), hint="check the disk")
                self._failing = True
            else:
                self._failing = False
        return _make_sealed_batch(batch, content)

    def _read_all(self) -> list[_Sealed]:
        batches = []
        try:
            for name in self._directory.recover(_FILE):
                content = self._directory.read(name[0])
                try:
                    batches.append(_make_sealed_batch(from_json(Spooled, content).batch, content))
                except Corrupt:
                    _DROPPED.add(reason="damaged")
                    self._directory.remove(name[0])
        except (DwError, OSError) as error:
            _log.warning("cannot read the SLO counts of the previous run", error=str(error), hint="check the disk")
        return batches


def _format_name(batch: AddTallies) -> str:
    return f"{batch.stream}.{batch.sequence:010}"


def _make_sealed_batch(batch: AddTallies, content: bytes) -> _Sealed:
    return _Sealed(_format_name(batch), content, min((cell.start for cell in batch.cells), default=0))
