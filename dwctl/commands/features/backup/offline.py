"""Implements the backup commands that need no cluster.

This is the only module of dwctl that imports `dwd.features.backup`, which is slow to load. So import this module with
`lazy`.
"""

import asyncio
import tempfile
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager, nullcontext, suppress
from pathlib import Path
from typing import NamedTuple

from dwctl.credentials import now_unix_ms
from dwctl.output import Output, print_stderr
from dwctl.tables import format_utc, table
from dwd.base.errors import AlreadyExists, Corrupt, DwError, NotFound, PermissionDenied, VersionRefused
from dwd.base.escaping import escape_invisible
from dwd.base.ids import stamp_ms
from dwd.base.instants import explain_parsed_time, normalize_restore_time
from dwd.base.units import counted, format_bytes
from dwd.features.backup.core.saved import Scope, VersionName
from dwd.features.backup.maintenance import extraction
from dwd.features.backup.maintenance.repo_scan import FINDINGS_MAX, RepoScan, find_incomplete_backups
from dwd.features.backup.maintenance.volumes import export_volumes, import_volume
from dwd.features.backup.repository.chain import read_chain
from dwd.features.backup.repository.earlier_state import EarlierStates, offer_earlier_state
from dwd.features.backup.repository.identities import new_identity, read_identity
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import Repository, open_repository
from dwd.features.backup.repository.salvage.entries import RANGE, MissingEntry, describe_range, describe_version
from dwd.features.backup.repository.salvage.files import open_despite_damage
from dwd.features.backup.repository.salvage.reader import SalvageReader
from dwd.features.backup.repository.salvage.view import SalvageView
from dwd.features.backup.repository.targets.locations import open_target
from dwd.features.backup.repository.view import View
from dwd.features.backup.restore.core.spec import format_stamp_time, parse_at
from dwd.runtime.clock import SystemClock
from dwd.runtime.private_files import write_private

Opener = Callable[..., Awaitable[Repository]]


def write_identity(file: Path) -> str:
    """Writes a new backup identity (private key) to `file`, and returns its recipient (public key).

    Raises AlreadyExists or StorageFailed.
    """
    if file.is_symlink() or file.exists():
        raise AlreadyExists(
            "backup.identity_exists",
            f"{file} already exists",
            hint="its first line has its recipient; for a new identity, choose another file: backups may need this one",
        )
    identity = new_identity()
    write_private(file, identity.text().encode())
    return identity.recipient


def run[A](work: Coroutine[None, None, A]) -> A:
    """Runs the coroutine on a new event loop."""
    return asyncio.run(work)


class Choice(NamedTuple):
    """Selects objects by backup or point in time, bucket and prefix."""

    backup: str
    at: str
    bucket: str
    prefix: str


class Opened:
    """Runs offline commands on one repository and prints the results. Methods return the problems they found."""

    def __init__(self, location: str, identity: Path, sink: Output) -> None:
        self._location, self._identity, self._sink = location, identity, sink
        self._damaged_file = ""

    async def list_backups(self) -> list[str]:
        async with self._open_for_reading() as repository:
            chain, windows = await read_chain(repository), await Reader(repository).list_restore_windows()
        backups = [
            {
                "backup": b.id,
                "policy": b.policy,
                "cut_unix_ms": stamp_ms(b.cut),
                "versions": b.versions,
                "object_bytes": b.object_bytes,
                "gap": b.gap,
            }
            for b in chain.manifests
        ]
        windows = [span for span in windows if span.first < span.last]
        spans = [
            {"policy": w.policy, "from_unix_ms": stamp_ms(w.first), "to_unix_ms": stamp_ms(w.last)} for w in windows
        ]
        damage = [error.message for error in chain.damage]
        rows = (
            (b.id, b.policy, format_stamp_time(b.cut), str(b.versions), format_bytes(b.object_bytes))
            for b in chain.manifests
        )
        document = {"fingerprint": repository.fingerprint, "backups": backups, "windows": spans, "damage": damage}
        self._sink.note(f"repository {repository.fingerprint} of cluster {repository.config.owner}")
        self._sink.table(table("backups", ("backup", "policy", "as of", "versions", "size"), rows), document)
        for manifest in chain.manifests:
            if manifest.gap:
                self._sink.note(manifest.describe_gap())
        for span in windows:
            self._sink.note(
                f"{span.policy}: any time from {format_stamp_time(span.first)} "
                f"to {format_stamp_time(span.last)} can be restored"
            )
        return damage

    async def list_objects(self, choice: Choice) -> list[str]:
        async with self._open_for_reading(open_despite_damage) as repository:
            view, scope = await self._load_view(SalvageReader(repository), choice)
            async for entry in extraction.current_objects(view, scope, with_data=False):
                name, size, modified = entry.name, entry.content.size, format_stamp_time(entry.content.modified)
                document = {"bucket": name.bucket, "key": name.key, "size": size, "modified": modified}
                self._sink.print_result(document, f"{modified}\t{size}\t{_format_name(name)}")
            return [*map(_format_range, self._list_unknown(view)), *view.doubts]

    async def extract(self, choice: Choice, directory: Path, *, skip_disabled_keys: bool = False) -> list[str]:
        count = size = failed = outdated = 0
        problems, by_disabled_key = [], Counter[str]()
        async with self._open_for_reading(open_despite_damage) as repository:
            view, scope = await self._load_view(reader := SalvageReader(repository), choice)
            extraction.create_empty_directory(directory)
            disabled = await self._read_disabled_keys(reader, view, required=skip_disabled_keys)
            async for entry in extraction.current_objects(view, scope):
                try:
                    if (key := extraction.named_key_of(entry)) in disabled:
                        by_disabled_key[key] += 1
                        if skip_disabled_keys:
                            continue
                    file = await extraction.extract(view, entry, directory)
                except (Corrupt, PermissionDenied, VersionRefused) as error:
                    failed += 1
                    self._damaged_file = str(error.fields.get("file", self._damaged_file))
                    extraction.record_missing(directory, describe_version(entry, error.message))
                    if failed <= FINDINGS_MAX:
                        problems.append(f"{_format_name(entry.name)} was not extracted: {error.message}")
                    continue
                count, size, outdated = count + 1, size + entry.content.size, outdated + entry.may_be_outdated
                if file.parent == directory / extraction.ODD_KEYS:
                    self._sink.note(f"extracted {_format_name(entry.name)} as {file}")
            for lost in (unknown := self._list_unknown(view)):
                extraction.record_missing(directory, lost)
        problems += (*map(_format_range, unknown[:FINDINGS_MAX]), *view.doubts)
        handling = "skipped" if skip_disabled_keys else "included, because --skip-disabled-keys was not passed"
        for key, number in by_disabled_key.items():
            self._sink.note(f"key {key} is disabled: {counted(number, 'object')} encrypted with it {handling}")
        if choice.bucket and not count + failed + len(unknown):
            message = f"{choice.bucket}/{choice.prefix} had no objects to extract at {format_stamp_time(view.stamp)}"
            raise NotFound(
                "restore.not_in_backup",
                message,
                hint="list objects with --objects, or specify an earlier time with --at",
            )
        summary = f"extracted {counted(count, 'object')} ({format_bytes(size)}) to {directory}"
        summary += f"; {failed} failed" if failed else ""
        summary += f"; {outdated} may be outdated" if outdated else ""
        listing = str(directory / extraction.MISSING_FILE) if failed or unknown else ""
        summary += f"; {listing} lists what is missing" if listing else ""
        document = {"objects": count, "bytes": size, "failed": failed, "outdated": outdated, "troubles": problems}
        self._sink.print_result(document | {"missing_list": listing}, summary)
        return problems

    def _list_unknown(self, view: SalvageView) -> list[MissingEntry]:
        """Returns the ranges in which objects may be missing or outdated, after the view has been read."""
        if errors := [*(lost.error for lost in view.losses), *filter(None, [view.later_damage])]:
            self._damaged_file = str(errors[0].fields.get("file", self._damaged_file))
        later = [MissingEntry(RANGE, view.describe_later_damage())] if view.later_damage else []
        return [*map(describe_range, view.losses), *later]

    async def verify(self) -> list[str]:
        async with self._open_for_reading() as repository:
            scan = RepoScan(repository)
            chain = await scan.scan_all({})
            files, size = await scan.count_files(needed=True)
            with self._sink.progress() as progress:
                task = progress.add_task("reading", total=size)
                async for file in scan.iter_needed_files():
                    await scan.check(file)
                    progress.advance(task, file.size)
            self._damaged_file = next(reversed(scan.findings), "")
        backups, findings = len(chain.manifests), [*scan.findings.values(), *find_incomplete_backups(chain)]
        verdict = "FAILED" if findings else "SUCCESSFUL"
        document = {"verdict": verdict, "backups": backups, "files": files, "bytes": size, "findings": findings}
        summary = f"{verdict}: read {counted(backups, 'backup')} in {counted(files, 'file')} ({format_bytes(size)})"
        self._sink.print_result(document, summary)
        return findings

    async def export(self, to: Path, volume_bytes: int) -> None:
        labels = []
        async with self._open_for_reading() as repository:
            async for inventory in export_volumes(
                repository, to, volume_bytes, made=format_utc(SystemClock().unix_ms())
            ):
                labels.append(inventory.label)
                self._sink.note(inventory.label)
        self._sink.print_result(
            {"directory": str(to), "volumes": labels}, f"wrote {counted(len(labels), 'volume')} to {to}"
        )

    @asynccontextmanager
    async def _open_for_reading(self, open_: Opener = open_repository) -> AsyncIterator[Repository]:
        """Yields the open backup repository, and afterward warns if it changed meanwhile or has hidden files.

        Readers take no lock, so the cluster may delete expired backups at the same time.
        """
        async with _open_repository(self._location, self._identity, open_) as (repository, earlier):
            generation = repository.config.generation

            async def warn_if_changed() -> None:
                with suppress(DwError):
                    if (await repository.reload()).generation != generation:
                        self._sink.note(
                            "the repository was pruned or changed while it was being read; if files were missing, retry"
                        )

            try:
                yield repository
            except Corrupt:
                await warn_if_changed()
                raise
            await warn_if_changed()
            may_have_versions = repository.config.lock_days or self._damaged_file
            if may_have_versions and (advice := await earlier.advise(self._damaged_file)):
                print_stderr(f"warning: the repository has hidden or damaged files; {advice}\n")

    async def _read_disabled_keys(self, reader: Reader, view: View, *, required: bool) -> set[str]:
        try:
            return await extraction.read_disabled_keys(reader, view)
        except (Corrupt, NotFound, VersionRefused) as error:
            if required:
                raise
            self._sink.note(f"cannot determine which named keys are disabled: {error.message}")
            return set()

    async def _load_view(self, reader: SalvageReader, choice: Choice) -> tuple[SalvageView, Scope]:
        scope = Scope(bucket=choice.bucket, prefix=choice.prefix)
        if choice.backup:
            view = await reader.view(await reader.manifest(choice.backup))
        else:
            point = normalize_restore_time(choice.at, now_unix_ms())
            if note := explain_parsed_time("--at", choice.at, point):
                self._sink.note(note)
            view = await reader.view_at(parse_at(point), scope=scope if choice.bucket else None)
        self._sink.note(
            f"as of {format_stamp_time(view.stamp)}, from {view.manifest.id} of policy {view.manifest.policy}"
        )
        return view, scope


async def import_volumes(volumes: Sequence[Path], identity: Path, to: str, sink: Output) -> None:
    """Verifies the volumes that `dwctl backup export` wrote, and copies them to the location `to`, if given.

    Raises Corrupt with the path of a damaged volume.
    """
    labels: list[str] = []
    lacking: list[int] = []
    opening = open_target(to) if to else nullcontext()
    async with opening as target:
        for volume in volumes:
            try:
                async with _open_repository(str(volume), identity) as (repository, _):
                    inventory, lacking = await import_volume(repository, target)
            except Corrupt as error:
                raise Corrupt(
                    error.code, f"{volume}: {error.message}", hint="use another copy of the volume"
                ) from error
            labels.append(inventory.label)
            sink.note(f"verified {inventory.label}")
    summary = f"{to} is still missing volumes {', '.join(map(str, lacking))}" if lacking else f"{to} is complete"
    document = {"verified": labels, "lacking": lacking, "complete": bool(to) and not lacking}
    sink.print_result(document, summary if to else f"verified {counted(len(labels), 'volume')}")
    if to and lacking:
        hint = "import the other volumes to the same place"
        raise DwError("backup.volumes_missing", "the repository is not complete yet", hint=hint)


@asynccontextmanager
async def _open_repository(
    location: str, identity: Path, open_: Opener = open_repository
) -> AsyncIterator[tuple[Repository, EarlierStates]]:
    async with open_target(location) as target:
        key, scratch = read_identity(identity), Path(tempfile.gettempdir())
        earlier = EarlierStates(location=location, target=target, key=key, scratch=scratch, clock=SystemClock())
        async with offer_earlier_state(earlier.advise):
            try:
                repository = await open_(target, key, scratch=scratch)
            except NotFound as error:
                if error.code != "repository.none":
                    raise
                hint = "pass the repository's location, not its name, or a volume such as tapes/volume-0001"
                message = f"no repository or volume found at {location}"
                raise NotFound(error.code, message, hint=hint, **error.fields) from error
            yield repository, earlier


def _format_name(name: VersionName) -> str:
    """Formats an object's name without terminal control characters."""
    return escape_invisible(f"{name.bucket}/{name.key}")


def _format_range(lost: MissingEntry) -> str:
    keys = f" from {lost.bucket}/{lost.key} to {lost.last_bucket}/{lost.last_key}" if lost.bucket else ""
    return escape_invisible(f"objects{keys} may be missing or outdated: {lost.reason}")
