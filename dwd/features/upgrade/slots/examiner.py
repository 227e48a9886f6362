"""Checks whether an installed release could run here, by calling that release's own read-only commands."""

import asyncio
import hashlib
import json
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Any

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.installation import Fitness
from dwd.base.releases import SERIES, Release, Series
from dwd.features.upgrade.slots.process import describe_exit, variables_for_child
from dwd.features.upgrade.slots.release_directory import ReleaseDirectory, Slot

EXAMINE_SECONDS = 240.0
REMEMBERED_SECONDS = 300.0
"""How long a successful check is cached. It gives an operator time to read and confirm an upgrade's plan."""
NICE = 10
"""The nice value of a check's process. It lowers the priority, because the daemon is serving clients meanwhile."""
FAULTS_MAX = 50
FAULT_CHARACTERS_MAX = 1_000


class _NoAnswer(Exception):
    """A command of the examined release printed no JSON. This is reported as a problem with that release."""


@frozen
class _Passed:
    fitness: Fitness
    grounds: tuple[object, ...]
    until: float


class Examiner:
    """Checks whether installed releases could run on this node.

    It checks one release at a time, because a check takes disk space. `own_faults` returns problems that are reported
    for every release. `marker` is the file that records the format version of the node's data.

    An upgrade runs this check twice: to show its plan, and again when it starts. A successful result is therefore
    cached for a while. It is dropped if the release is reinstalled, or if the settings file or `marker` changes. A
    failure is never cached.
    """

    def __init__(
        self,
        release_dir: ReleaseDirectory,
        config: Path | None,
        *,
        marker: Path,
        own_faults: Callable[[], Sequence[object]],
        clock: Clock,
        seconds: float = EXAMINE_SECONDS,
    ) -> None:
        self._release_dir = release_dir
        self._options = ("--config", str(config)) if config else ()
        self._watched = (config, marker) if config else (marker,)
        self._own_faults = own_faults
        self._clock = clock
        self._seconds = seconds
        self._turn = asyncio.Lock()
        self._passed: _Passed | None = None

    async def examine(self, release: Release) -> Fitness:
        """Reports any problems that would keep the release from running here. Raises NotFound if not installed."""
        slot = self._release_dir.require_slot(release)
        known = (series for series in SERIES if series.name == release.series)
        series = next(known, Series(name=release.series, follows="", version=0))
        try:
            async with asyncio.timeout(self._seconds), self._turn:
                fitness = await self._run_checks_cached(slot)
            series, faults = fitness.series, list(fitness.faults)
        except _NoAnswer as error:
            faults = [str(error)]
        except TimeoutError:
            faults = [f"{release} did not respond within {self._seconds:g} s"]
        except (OSError, KeyError, TypeError, ValueError) as error:
            faults = [f"cannot check {release}: {error!r}"]
        faults = [*map(str, self._own_faults()), *faults]
        return Fitness(series=series, faults=tuple(fault[:FAULT_CHARACTERS_MAX] for fault in faults[:FAULTS_MAX]))

    async def _run_checks_cached(self, slot: Slot) -> Fitness:
        """Checks the release that is installed in `slot`, unless a successful result is cached.

        The cache key is computed before the check, so that a change during the check invalidates the result.
        """
        installed = slot.path.lstat()
        cache_key = (slot.release, installed.st_ino, installed.st_ctime_ns, *map(_hash_file, self._watched))
        passed = self._passed
        if passed is not None and passed.grounds == cache_key and self._clock.monotonic() < passed.until:
            return passed.fitness
        self._passed = None
        if not (fitness := await self._run_release_checks(slot)).faults:
            self._passed = _Passed(
                fitness=fitness, grounds=cache_key, until=self._clock.monotonic() + REMEMBERED_SECONDS
            )
        return fitness

    async def _run_release_checks(self, slot: Slot) -> Fitness:
        if slot.release.series == SERIES[0].name:  # it has no `examine`
            return Fitness(
                series=SERIES[0], faults=_parse_faults(await _run_command(slot, "check-config", *self._options))
            )
        report = await _run_command(slot, "examine", *self._options)
        series = Series(name=str(report["series"]), follows=str(report["follows"]), version=int(report["version"]))
        return Fitness(series=series, faults=_parse_faults(report))


def _hash_file(path: Path) -> bytes | None:
    try:
        return hashlib.sha256(path.read_bytes()).digest()
    except FileNotFoundError:
        return None


async def _run_command(slot: Slot, command: str, *options: str) -> Any:
    """Returns the JSON that the command prints, whatever its exit code."""
    arguments = ("-P", str(slot.program), command, *options, "--json")
    process = await asyncio.create_subprocess_exec(
        slot.python, *arguments, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, env=variables_for_child()
    )
    try:
        with suppress(OSError):  # it has ended already, or runs nicer than that
            os.setpriority(os.PRIO_PROCESS, process.pid, NICE)
        stdout, stderr = await process.communicate()
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
    try:
        return json.loads(stdout)
    except ValueError as error:
        stderr_tail = " ".join(stderr.decode(errors="replace").split())[-FAULT_CHARACTERS_MAX // 2 :]
        how = describe_exit(process.returncode or 0)
        raise _NoAnswer(f"`dwd {command}` of {slot.release} ended with {how}: {stderr_tail}") from error


def _parse_faults(answer: Any) -> tuple[str, ...]:
    """Returns the faults as text. Each arrives as a string, or as an object with a path, message and hint."""
    return tuple(fault if isinstance(fault, str) else _format_fault(fault) for fault in answer["faults"])


def _format_fault(fault: dict[str, str]) -> str:
    text = f"{fault['path']}: {fault['message']}" if fault.get("path") else fault["message"]
    return f"{text} ({fault['hint']})" if fault.get("hint") else text
