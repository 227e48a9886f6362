"""Decides when a node inspects the newest backup of a policy on its target, and runs those inspections.

An inspection is a task of its own, so a slow target delays a caller only for as long as that caller chooses to wait.
"""

import asyncio
import os
from contextlib import suppress
from dataclasses import replace
from enum import StrEnum
from functools import partial

import structlog

from dwd.base.errors import Corrupt, DeadlineExceeded, DwError, SafetyRefused, VersionRefused
from dwd.base.units import format_duration, format_time
from dwd.features.backup.capture.policy_cursors import PolicyCursor
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Run
from dwd.features.backup.catalogue.lookup import open_named_repo, require_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.inspections import Condition, Inspection
from dwd.features.backup.repository.core.segments import archive_folder_path
from dwd.features.backup.repository.presence import PresenceCheck
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.sharing import list_other_nodes
from dwd.runtime.concurrency import fan_out
from dwd.runtime.disk_probes import Probes

_log = structlog.get_logger("dwd.dr")

DIRECTORY_SECONDS, S3_SECONDS, S3_TROUBLE_SECONDS = 30, 3_600, 300
"""The time between two inspections that nobody asked for. S3 servers bill each listing."""
PAUSE_FACTOR = 100
"""A slow inspection is followed by a pause of this many times its duration, up to S3_SECONDS."""
OPEN_SECONDS = 10.0
SLOW_SECONDS = 5.0
"""If an inspection took longer, those that a caller waits for list only the archive's new segments."""
BRIEF_WAIT_SECONDS = 1.0
_ABSENT_CODES = frozenset({"repository.none", "repository.unmounted", "repository.wrong_key", "remote.no_such_bucket"})
_probes = Probes()


class Occasion(StrEnum):
    PERIODIC = "periodic"
    REQUEST = "request"
    PEER = "peer"
    """Another node, which does not see the repository's directory, has asked."""


async def read_inspection(dr: DrContext, name: str, track: PolicyCursor) -> Inspection | None:
    """Returns the last inspection of the policy's newest backup. If the next one is due, briefly waits for that."""
    if (run := track.last) is None:
        return None
    repo, running = track.source.repo, dr.inspections.running
    if (name, Occasion.PERIODIC) not in running and await _is_due(dr, name, repo, run):
        await asyncio.wait([_start(dr, name, repo, run, Occasion.PERIODIC)], timeout=BRIEF_WAIT_SECONDS)
    return dr.inspections.find(name, repo, run.backup)


async def inspect_now(
    dr: DrContext, name: str, track: PolicyCursor, *, seconds: float, occasion: Occasion = Occasion.REQUEST
) -> Inspection | None:
    """Returns the result of an inspection that began after this call, or None if that takes more than `seconds`."""
    if (run := track.last) is None:
        return None
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            if earlier := dr.inspections.running.get((name, occasion)):
                await asyncio.wait([earlier])
            await asyncio.wait([task := _start(dr, name, track.source.repo, run, occasion)])
            return None if task.cancelled() else task.result()
    return None


def describe_problem(inspection: Inspection) -> str:
    """Says what an inspection found wrong, and when."""
    when, repo = format_time(inspection.unix_ms), inspection.repo
    if inspection.condition is Condition.UNREACHABLE:
        return f"repository {repo} could not be read at {when}: {inspection.problem}"
    if inspection.condition is Condition.ABSENT:
        return f"repository {repo} was gone or replaced at {when}: {inspection.problem}"
    return f"repository {repo} lacked data of the newest state at {when}: {inspection.problem}"


def advise_on_problem(name: str, inspection: Inspection) -> str:
    """Says what ends the problem that an inspection found."""
    look = f"run `dwctl backup status {name}`"
    if inspection.condition is Condition.UNREACHABLE:
        return f"repair the connection or the permissions, then {look}"
    if inspection.condition is Condition.ABSENT or inspection.file.startswith("config/"):  # no backup can open it
        return (
            f"mount it or recover it from a copy, then {look}; if it is lost, create another with "
            f"`dwctl backup repo add`, and run `dwctl backup policy set {name} --repo NEW`"
        )
    return f"run `dwctl backup run {name}` to store it again, or recover the file from a copy and {look}"


async def _is_due(dr: DrContext, name: str, repo: str, run: Run) -> bool:
    """Returns whether the last inspection is too old. A backup counts as one, because it compares its own files."""
    last = dr.inspections.find(name, repo, run.backup)
    age_seconds = abs(dr.clock.unix_ms() - (last.whole_unix_ms if last else run.ended_unix_ms)) / 1000
    pause_seconds = min(PAUSE_FACTOR * last.whole_seconds, S3_SECONDS) if last and not last.problem else 0
    if age_seconds < max(DIRECTORY_SECONDS, pause_seconds):
        return False
    if (await require_repo(dr, repo)).value.location.startswith("/"):
        return True
    return age_seconds >= (S3_TROUBLE_SECONDS if last and last.problem else S3_SECONDS)


def _start(dr: DrContext, name: str, repo: str, run: Run, occasion: Occasion) -> asyncio.Task[Inspection]:
    """Starts an inspection, or returns the one that is running for this occasion."""
    running, key = dr.inspections.running, (name, occasion)

    async def inspect() -> Inspection:
        try:
            inspection = await _inspect(dr, name, repo, run, occasion)
        finally:
            del running[key]
        _record(dr, name, inspection)
        return inspection

    if key not in running:
        running[key] = dr.objects.tasks.spawn(inspect(), name="backup.inspect")
    return running[key]


def _record(dr: DrContext, name: str, inspection: Inspection) -> None:
    last = dr.inspections.find(name, inspection.repo, inspection.backup)
    if last and last.problem and not inspection.problem and inspection.unix_ms < last.unix_ms <= dr.clock.unix_ms():
        return  # a slow inspection must not hide what a later one found
    if inspection.problem and not (last and last.problem == inspection.problem):
        _log.warning(
            "backup is not restorable from its target",
            policy=name,
            reason=inspection.problem,
            hint="see `dwctl backup status`",
        )
    dr.inspections.latest[name] = inspection


async def _inspect(dr: DrContext, name: str, repo: str, run: Run, occasion: Occasion) -> Inspection:
    last, now, began = dr.inspections.find(name, repo, run.backup), dr.clock.unix_ms(), dr.clock.monotonic()
    inspection, check = Inspection(repo=repo, backup=run.backup, unix_ms=now, whole_unix_ms=now), None
    is_slow = last is not None and not last.problem and last.whole_seconds > SLOW_SECONDS
    base = last if is_slow and occasion is not Occasion.PERIODIC else None
    suspect = last.file if last else ""
    try:
        shipped = await repo_lock.read_archive_stamps(dr, repo)  # first, because the archiver may add segments
        check = PresenceCheck(await _open(dr, repo))
        manifest = await check.check_backup(run.backup, run.digest.hex())
        await check.check_archive(
            manifest,
            shipped.get(archive_folder_path(manifest.policy, manifest.hold), 0),
            after=base.reached if base else 0,
            suspect=suspect,
        )
    except DwError as error:
        condition = _classify(error)
        if condition is Condition.UNREACHABLE and last and last.is_lost:  # nothing shows that the loss has ended
            return replace(last, whole_unix_ms=now)
        file = str(error.fields.get("file", "")) if condition is Condition.DAMAGED else suspect
        inspection = replace(inspection, condition=condition, problem=error.message, file=file)
    may_ask = inspection.condition is Condition.ABSENT and occasion is not Occasion.PEER
    if may_ask and (answer := await _ask_other_nodes(dr, name, inspection)):
        return replace(answer, unix_ms=now, whole_unix_ms=now)
    inspection = replace(inspection, reached=check.reached if check else 0, whole_seconds=dr.clock.monotonic() - began)
    if base and not inspection.problem:
        return replace(inspection, whole_unix_ms=base.whole_unix_ms, whole_seconds=base.whole_seconds)
    return inspection


async def _open(dr: DrContext, repo: str) -> Repository:
    """Opens the repository. A hung mount costs one thread, however often this is called."""
    location = (await require_repo(dr, repo)).value.location
    try:
        async with asyncio.timeout(OPEN_SECONDS):
            if location.startswith("/"):
                await _probes.run(location, partial(_touch_file_system, location), seconds=2 * OPEN_SECONDS)
            return await open_named_repo(dr, repo, writable=True)
    except TimeoutError:
        raise DeadlineExceeded("repository.timeout", f"no response within {format_duration(OPEN_SECONDS)}") from None


def _touch_file_system(directory: str) -> None:
    with suppress(OSError):  # opening the repository gives the better error
        os.statvfs(directory)


def _classify(error: DwError) -> Condition:
    if error.code in _ABSENT_CODES or isinstance(error, SafetyRefused):
        return Condition.ABSENT
    return Condition.DAMAGED if isinstance(error, Corrupt | VersionRefused) else Condition.UNREACHABLE


async def _ask_other_nodes(dr: DrContext, name: str, own: Inspection) -> Inspection | None:
    """Returns the result of a node that has the repository's directory mounted. Backup jobs move to such a node."""
    if (ask_node := dr.inspections.ask_node) is None or not (nodes := list_other_nodes(dr)):
        return None
    with suppress(DwError):
        if (await require_repo(dr, own.repo)).value.location.startswith("/"):
            for answer in (await fan_out(nodes, lambda node: ask_node(node, name))).values():
                if answer and answer.backup == own.backup and answer.condition is not Condition.ABSENT:
                    return answer
    return None
