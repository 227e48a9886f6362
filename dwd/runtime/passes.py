"""Saves the schedule and position of full scans (passes) of stored data, so that they survive a restart.

A restart then neither skips a pass nor starts it over. Each pass has these files:

    NAME.json                  its progress, a `Pass`
    NAME.UNIX_MS-NUMBER.note   a finding made at that time, which the pass must check again later

If a file is lost or damaged, some work is repeated and nothing else happens. The period between passes is measured in
wall time, because it can be longer than the life of a process. Wall time can jump. Callers may therefore use an elapsed
period to schedule work, but never as proof that the work is safe.
"""

import asyncio
import math
import re
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, StorageFailed
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.units import DAY_MS, DAY_SECONDS, HOUR_MS
from dwd.runtime.files import Files

SAVE_SECONDS = 10.0
"""The interval at which progress is saved, and thus the most work that a restart repeats."""
FINDINGS_MAX = 4_096
"""The limit on a pass's findings to recheck. At the limit, the pass pauses until some are removed."""
KEPT_MS = 90 * DAY_MS
"""The retention of pass and finding files. Older files belong to devices or shards that no longer exist."""
_FINDING = re.compile(r"(.+)\.(\d+)-(\d+)\.note")

_log = structlog.get_logger("dwd.runtime")

FindingId = tuple[int, int]


@frozen
class Pass:
    """The progress of one full scan.

    `cursor` is the position at which to continue, and starts empty. `done` counts the items processed. The worker
    defines the cursor's format and what counts as an item.
    """

    began_ms: int = 0
    saved_ms: int = 0
    cursor: bytes = b""
    done: int = 0
    is_finished: bool = True


@frozen
class PassDirectory:
    """Where passes are saved. `run` calls a blocking function on a thread."""

    files: Files
    path: Path
    run: Callable[[Callable[[], Any]], Awaitable[Any]] = asyncio.to_thread


class Passes:
    """Tracks the progress of full scans (passes) by name.

    Only one task at a time may use each name. Without a directory, progress is kept only in memory.
    """

    def __init__(self, clock: Clock, directory: PassDirectory | None = None) -> None:
        self._clock, self._directory = clock, directory
        self._passes: dict[str, Pass] = {}
        self._saved_at: dict[str, float] = {}
        self._findings: defaultdict[str, dict[FindingId, bytes]] = defaultdict(dict)
        """The pending findings of each pass. A finding that is stored on disk has empty content in this map."""
        self._loading, self._is_loaded = asyncio.Lock(), False

    async def read(self, name: str) -> Pass:
        """Returns the current or last pass."""
        async with self._loading:
            if (directory := self._directory) and not self._is_loaded:
                with suppress(StorageFailed):
                    await directory.run(lambda: self._load(directory))
                self._is_loaded = True
        return self._passes.get(name, Pass())

    async def resume(self, name: str, period_seconds: float = DAY_SECONDS, *, per_day: float = math.inf) -> Pass | None:
        """Resumes the unfinished pass or starts a new one, and returns its progress. Returns None if no work is due.

        A new pass starts `period_seconds` after the previous one started. A pass that has averaged `per_day` items per
        day since its start pauses until the next day.
        """
        current, now_ms = await self.read(name), self._clock.unix_ms()
        is_clock_back = current.began_ms > now_ms + HOUR_MS
        if current.is_finished:
            if current.began_ms and not is_clock_back and now_ms < current.began_ms + period_seconds * 1000:
                return None
            current = Pass(began_ms=now_ms, is_finished=False)
        elif is_clock_back:
            current = replace(current, began_ms=now_ms, done=0)
        self._passes[name] = current
        days = 1 + max(0, now_ms - current.began_ms) // DAY_MS
        if current.done < days * per_day and len(self._findings.get(name, ())) < FINDINGS_MAX:
            return current
        if not current.saved_ms:
            await self._save(name)
        return None

    async def advance(self, name: str, cursor: bytes, done: int = 0) -> None:
        """Records where a resumed pass continues, and how many more items it has done."""
        current, now = self._passes[name], self._clock.monotonic()
        self._passes[name] = replace(current, cursor=cursor, done=current.done + done, saved_ms=0)
        if now - self._saved_at.setdefault(name, now) >= SAVE_SECONDS:
            await self._save(name)

    async def finish(self, name: str, done: int = 0) -> None:
        current = self._passes[name]
        self._passes[name] = replace(current, cursor=b"", done=current.done + done, is_finished=True)
        await self._save(name)

    async def add_finding(self, name: str, finding: object) -> None:
        """Stores a finding that the pass must check again later. `read_due_finding` returns it.

        `finding` is a frozen dataclass, which is stored as JSON. Raises NoSpace, StorageFailed and Busy.
        """
        findings, content = self._findings[name], to_json(finding)
        finding_id = self._clock.unix_ms(), 1 + max((number for _, number in findings), default=0)
        await self._write(_format_finding_filename(name, finding_id), content)
        findings[finding_id] = b"" if self._directory else content

    async def read_due_finding[N](self, name: str, shape: type[N], age_seconds: float) -> tuple[FindingId, N] | None:
        """Returns a stored finding that is due for rechecking, or None.

        A finding is due if its timestamp is at least `age_seconds` in the past or future. It stays stored until
        `remove_finding` is called.
        """
        _ = await self.read(name)
        now_ms = self._clock.unix_ms()
        for finding_id, content in list(self._findings.get(name, {}).items()):
            if abs(now_ms - finding_id[0]) >= age_seconds * 1000:
                try:
                    return finding_id, from_json(
                        shape, content or await self._read(_format_finding_filename(name, finding_id))
                    )
                except Corrupt, StorageFailed:
                    await self.remove_finding(name, finding_id)
        return None

    async def remove_finding(self, name: str, finding_id: FindingId) -> None:
        self._findings[name].pop(finding_id, None)
        if directory := self._directory:
            with suppress(DwError):
                await directory.run(
                    lambda: directory.files.remove(directory.path / _format_finding_filename(name, finding_id))
                )

    async def _save(self, name: str) -> None:
        """Saves the pass's progress. Never raises, because a pass must continue when the disk is full or read-only."""
        self._saved_at[name] = self._clock.monotonic()
        self._passes[name] = current = replace(self._passes[name], saved_ms=self._clock.unix_ms())
        try:
            await self._write(f"{name}.json", to_json(current))
        except DwError as error:
            _log.info("cannot save the position of a background pass", name=name, error=error.message)

    async def _write(self, file_name: str, content: bytes) -> None:
        if directory := self._directory:
            await directory.run(lambda: _write_file(directory, file_name, content))

    async def _read(self, file_name: str) -> bytes:
        directory = self._directory
        return await directory.run(lambda: directory.files.read(directory.path / file_name)) if directory else b""

    def _load(self, directory: PassDirectory) -> None:
        files, oldest_ms = directory.files, self._clock.unix_ms() - KEPT_MS
        for file_name in files.list(directory.path) if files.exists(directory.path) else ():
            path = directory.path / file_name
            with suppress(Corrupt, StorageFailed):
                if (finding := _FINDING.fullmatch(file_name)) and int(finding[2]) >= oldest_ms:
                    self._findings[finding[1]][int(finding[2]), int(finding[3])] = b""
                elif path.suffix == ".json" and (saved := from_json(Pass, files.read(path))).saved_ms >= oldest_ms:
                    self._passes[path.stem] = saved
                else:
                    files.remove(path)


def _write_file(directory: PassDirectory, file_name: str, content: bytes) -> None:
    if directory.files.exists(directory.path.parent):  # never recreate the directory of an unmounted disk
        directory.files.make_directory(directory.path)
    directory.files.write_durably(directory.path / file_name, content)


def _format_finding_filename(name: str, finding_id: FindingId) -> str:
    return f"{name}.{finding_id[0]}-{finding_id[1]}.note"
