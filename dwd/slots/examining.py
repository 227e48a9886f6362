"""Asks a release that does not run yet whether it could: by its own commands, which change nothing."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Any

from dwd.base.installation import Fitness
from dwd.base.releases import SERIES, Release, Series
from dwd.slots.process import described_end, variables_for_child
from dwd.slots.shelf import Shelf, Slot

EXAMINE_SECONDS = 240.0
NICE = 10
"""An examination takes seconds of processor time, and runs beside a daemon that has clients."""
FAULTS_MAX = 50
FAULT_CHARACTERS_MAX = 1_000


class _NoAnswer(Exception):
    """A command printed no JSON. That is a finding about the release, and no failure of the examination."""


class Examiner:
    """Examines one release at a time, because a trial takes disk space. `own_faults` hold for every release."""

    def __init__(
        self,
        shelf: Shelf,
        config: Path | None,
        *,
        own_faults: Callable[[], Sequence[object]] = tuple,
        seconds: float = EXAMINE_SECONDS,
    ) -> None:
        self._shelf = shelf
        self._own_faults = own_faults
        self._options = ("--config", str(config)) if config else ()
        self._seconds = seconds
        self._turn = asyncio.Lock()

    async def examine(self, release: Release) -> Fitness:
        """Raises NotFound."""
        slot = self._shelf.slot(release)
        known = (series for series in SERIES if series.name == release.series)
        series = next(known, Series(name=release.series, follows="", version=0))
        first = series == SERIES[0]  # it has neither `about` nor `trial`
        try:
            async with self._turn, asyncio.timeout(self._seconds):
                if not first:
                    told = await _ask(slot, "about")
                    series = Series(
                        name=str(told["series"]), follows=str(told["follows"]), version=int(told["version"])
                    )
                faults = _faults(await _ask(slot, "check-config", *self._options))
                if not faults and not first:
                    faults = _faults(await _ask(slot, "trial", *self._options))
        except _NoAnswer as error:
            faults = [str(error)]
        except TimeoutError:
            faults = [f"{release} did not answer within {self._seconds:g} s"]
        except (OSError, KeyError, TypeError, ValueError) as error:
            faults = [f"{release} cannot be asked: {error!r}"]
        faults = [*map(str, self._own_faults()), *faults]
        return Fitness(series=series, faults=tuple(fault[:FAULT_CHARACTERS_MAX] for fault in faults[:FAULTS_MAX]))


async def _ask(slot: Slot, command: str, *options: str) -> Any:
    """Returns the JSON that the command prints, whatever its exit code."""
    arguments = ("-P", str(slot.program), command, *options, "--json")
    process = await asyncio.create_subprocess_exec(
        slot.python, *arguments, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, env=variables_for_child()
    )
    try:
        with suppress(OSError):  # it has ended already, or runs nicer than that
            os.setpriority(os.PRIO_PROCESS, process.pid, NICE)
        printed, complaint = await process.communicate()
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
    try:
        return json.loads(printed)
    except ValueError as error:
        said = " ".join(complaint.decode(errors="replace").split())[-FAULT_CHARACTERS_MAX // 2 :]
        how = described_end(process.returncode or 0)
        raise _NoAnswer(f"`dwd {command}` of {slot.release} ended with {how}: {said}") from error


def _faults(answer: Any) -> list[str]:
    """A fault is a sentence, or an object with the path of a setting, a message and a hint."""
    return [fault if isinstance(fault, str) else _sentence(fault) for fault in answer["faults"]]


def _sentence(fault: dict[str, str]) -> str:
    text = f"{fault['path']}: {fault['message']}" if fault.get("path") else fault["message"]
    return f"{text} ({fault['hint']})" if fault.get("hint") else text
