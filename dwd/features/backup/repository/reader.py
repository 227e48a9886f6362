"""Reports what a backup repository can restore, and opens point-in-time views of it.

A view is a backup plus the changes that were continuously copied after it, which are called its archive.

Invariant: a view opens only if the repository has every metadata shard's changes up to the requested timestamp
(`stamp`), in files that pass authentication.
"""

import asyncio
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise

from dwd.base.errors import Corrupt, DwError, NotFound, VersionRefused
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.json_form import from_json
from dwd.base.units import format_instant
from dwd.features.backup.core.saved import SavedVersion, Scope
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.repository.archive import (
    FOR_EVER,
    SegmentWalk,
    find_archive_end,
    find_control_paths,
    is_archive_pruned,
    load_control,
    load_segments,
)
from dwd.features.backup.repository.chain import Chain, read_chain, read_manifest_or_stub
from dwd.features.backup.repository.core.damage import make_damaged_error
from dwd.features.backup.repository.core.nodes import ROOT, Root, merkle_root_of
from dwd.features.backup.repository.core.placed_rows import decode_placed_row
from dwd.features.backup.repository.core.rows import Row
from dwd.features.backup.repository.core.segments import decode_segment, read_control_stamp
from dwd.features.backup.repository.core.values import Gap, Manifest, Tree, Window, numbered_path, parse_path_number
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.spool import END, Spool
from dwd.features.backup.repository.tree_reader import TreeReader
from dwd.features.backup.repository.view import View
from dwd.meta.core.control.rows import Standing

_HINT = "run `dwctl backup list` to see what can be restored"
END_HINT = f"an idle archive advances only every five minutes; pass `--at latest` for its newest state, or {_HINT}"


class Reader:
    """Reads a repository, whichever cluster owns it. An empty `policy` argument matches every backup policy."""

    _tolerates_damage = False

    def __init__(self, repository: Repository) -> None:
        self.repository = repository

    async def manifests(self, policy: str = "") -> list[Manifest]:
        """Returns the intact backups, oldest first. `read_chain` reports the damaged ones."""
        return _filter_manifests((await self._read_chain()).manifests, policy, None)

    async def manifest(self, backup: str) -> Manifest:
        """Returns the backup with an id such as b17. Raises NotFound, and Corrupt if it was lost."""
        number = int(match[1]) if (match := re.fullmatch(r"b([0-9]{1,10})", backup)) else 0
        path, target = numbered_path("manifests", number), self.repository.target
        if await target.exists(numbered_path("stubs", number)):
            raise NotFound("repository.pruned", f"backup {backup} was pruned", hint=_HINT)
        if await target.exists(path) or 0 < number <= (await read_chain(self.repository, stubs=False)).newest:
            link, _ = await read_manifest_or_stub(self.repository, path)
            if isinstance(link, Manifest):
                return link
        raise NotFound("repository.no_such_backup", f"backup {backup[:40]!r} not found", hint=_HINT)

    async def list_restore_windows(self, policy: str = "") -> list[Window]:
        """Returns the periods that can be restored, sorted by policy and time. Archive files are listed but not read.

        A backup without an archive gives a period that is a single instant.
        """
        manifests = sorted(await self.manifests(policy), key=lambda backup: backup.policy)
        windows: list[Window] = []
        for index, manifest in enumerate(manifests, 1):
            following = [backup.cut for backup in manifests[index : index + 1] if backup.policy == manifest.policy]
            last, _ = await self.find_end(manifest, min(following, default=FOR_EVER))
            window = Window(policy=manifest.policy, scope=manifest.scope, first=manifest.cut, last=last)
            if windows and (windows[-1].policy, windows[-1].scope, windows[-1].last) == (
                window.policy,
                window.scope,
                window.first,
            ):
                window = replace(window, first=windows.pop().first)
            windows.append(window)
        return windows

    async def gaps(self, policy: str = "") -> list[Gap]:
        """Returns the periods that cannot be restored, between the restorable periods of each policy."""
        return [
            Gap(policy=earlier.policy, after=earlier.last, before=later.first)
            for earlier, later in pairwise(await self.list_restore_windows(policy))
            if earlier.policy == later.policy and earlier.last < later.first
        ]

    async def read_top(self, manifest: Manifest) -> Root | Tree:
        """Returns a backup's root, or its list of pages in format 1, checked against its Merkle root."""
        if not manifest.tree.endswith(ROOT):
            tree = await self.repository.tree(manifest.tree)
            if await asyncio.to_thread(lambda: tree.merkle_root) != manifest.merkle_root:
                raise make_damaged_error(manifest.tree, f"does not match the Merkle root in {manifest.path}")
            return tree
        if merkle_root_of(plain := await self.repository.load(manifest.tree)) != manifest.merkle_root:
            raise make_damaged_error(manifest.tree, f"does not match the Merkle root in {manifest.path}")
        return await asyncio.to_thread(from_json, Root, plain)

    async def sample_unsaved(self, manifest: Manifest) -> list[SavedVersion]:
        """Returns the first versions that a backup saved without their data: at least one, if there are any."""
        reader = TreeReader(self.repository)
        async for partition in reader.iter_partitions(await self.read_top(manifest), b"", END):
            if partition.totals.unsaved:
                async for rows, _ in reader.merge_runs(partition.runs, b"", partition.last):
                    if unsaved := await asyncio.to_thread(_decode_unsaved, rows):
                        return unsaved
        return []

    async def view(self, manifest: Manifest, stamp: Stamp | None = None) -> View:
        """Returns the state at the backup's timestamp, or at the later `stamp`.

        Raises NotFound repository.not_covered, and Corrupt.
        """
        stamp = manifest.cut if stamp is None else stamp
        await self._require_archive(manifest, stamp)
        tree, changes = await self.read_top(manifest), Spool(self.repository.scratch)
        packs, control, named = set(tree.packs if isinstance(tree, Tree) else ()), [manifest.control], Stamp(0)
        if stamp > manifest.cut:
            for start in manifest.positions:
                walk = SegmentWalk(self.repository, manifest, start)
                async for plain in load_segments(self.repository, walk.segments(stamp)):
                    needed, rows = await asyncio.to_thread(decode_segment, plain)
                    if named < read_control_stamp(plain) <= stamp:
                        named = read_control_stamp(plain)
                    packs.update(needed)
                    await changes.put(row for row in rows if manifest.cut < row[0] <= stamp)
                if walk.covered < stamp:
                    whose = f" of shard {start.shard}" if start.shard else ""
                    raise walk.hole or make_not_covered_error(
                        f"the archive{whose} ends at {format_stamp(walk.covered)}", END_HINT
                    )
            control = await find_control_paths(self.repository, manifest, stamp, named)
        return View(
            self.repository, manifest, stamp=stamp, tree=tree, changes=changes, packs=packs, control_paths=control
        )

    async def view_at(self, stamp: Stamp | None = None, *, policy: str = "", scope: Scope | None = None) -> View:
        """Opens a view of the state at `stamp`, or of the latest state. Raises as `view` does.

        Only backups that cover all of `scope` are considered. Without a scope, a backup of the whole cluster is
        preferred.

        Stamps are finer than the milliseconds in which users give times. So if `stamp` is the last stamp of a
        millisecond, an archive that ends earlier within that millisecond also matches.
        """
        if stamp is None:
            return await self.view(*await self.latest(policy=policy, scope=scope))
        chain = await self._read_chain()
        earlier = [
            backup for backup in _filter_preferring_whole_cluster(chain.manifests, policy, scope) if backup.cut <= stamp
        ]
        errors: list[DwError] = []
        for manifest in _newest_per_policy(earlier):
            try:
                return await self.view(manifest, stamp)
            except (NotFound, Corrupt, VersionRefused) as error:
                errors.append(error)
        if stamp_ms(Stamp(stamp + 1)) > stamp_ms(stamp):
            for manifest in _newest_per_policy(earlier):
                end, holes = await self.find_end(manifest, stamp)
                if end < stamp and stamp_ms(end) == stamp_ms(stamp) and not holes:
                    return await self.view(manifest, end)
        raise next(iter([*errors, *chain.damage]), make_not_covered_error("no backup of this scope is old enough"))

    async def latest(self, *, policy: str = "", scope: Scope | None = None) -> tuple[Manifest, Stamp]:
        """Returns the manifest and stamp of the newest restorable state.

        Raises NotFound, and Corrupt if damage may hide a newer state.
        """
        chain = await self._read_chain()
        candidates = _newest_per_policy(_filter_preferring_whole_cluster(chain.manifests, policy, scope))
        damage = find_later_damage(chain, max((backup.number for backup in candidates), default=0))
        if damage and not (candidates and self._tolerates_damage):
            raise damage
        if not candidates:
            raise NotFound("repository.no_such_backup", "the repository has no backup of this scope", hint=_HINT)
        reaches = [(backup, *await self.find_end(backup)) for backup in candidates]
        manifest, stamp, holes = max(reaches, key=lambda entry: entry[1])
        if holes and not self._tolerates_damage:
            earlier = f"a time before {format_stamp(stamp)} or to backup {manifest.id}"
            holes[0].hint = f"recover the file from a copy, or restore to {earlier}"
            raise holes[0]
        return manifest, stamp

    async def find_end(self, manifest: Manifest, until: Stamp = FOR_EVER) -> tuple[Stamp, list[Corrupt]]:
        """Returns the latest stamp, at most `until`, for which `view` opens, and the damage that hides later ones."""
        return await find_archive_end(self.repository, manifest, until)

    async def _read_chain(self) -> Chain:
        return await read_chain(self.repository, stubs=False)

    async def _require_archive(self, manifest: Manifest, stamp: Stamp) -> None:
        """Raises NotFound if the backup has no archive that could lead to this stamp."""
        if stamp < manifest.cut or (stamp > manifest.cut and not manifest.positions):
            raise make_not_covered_error(f"backup {manifest.id} was taken at {format_stamp(manifest.cut)}")
        if stamp > manifest.cut and await is_archive_pruned(self.repository, manifest):
            raise make_not_covered_error(
                f"the changes after backup {manifest.id} ({format_stamp(manifest.cut)}) were pruned"
            )


def find_later_damage(chain: Chain, number: int) -> DwError | None:
    """Returns the error of a manifest that cannot be read and is newer than the backup with this number."""
    sound = {backup.number for backup in chain.manifests}
    numbered = ((parse_path_number(str(error.fields.get("file", ""))), error) for error in chain.damage)
    return next((error for own, error in numbered if own > number and own not in sound), None)


async def read_named_key_states(reader: Reader, manifest: Manifest) -> dict[str, Standing]:
    """Returns the most recently saved state, such as enabled or disabled, of each named encryption key.

    It reads the backups of every cluster and policy, because the cluster that wrote last may lack some keys. Raises
    NotFound, Corrupt or VersionRefused if the newest state of `manifest`'s policy cannot be read. Such errors in other
    backups are ignored.
    """
    repository = reader.repository

    async def read_states(base: Manifest, stamp: Stamp) -> tuple[Stamp, tuple[tuple[str, Standing], ...]]:
        paths = await find_control_paths(repository, base, stamp, Stamp(0)) if base.positions else [base.control]
        control = await load_control(repository, paths[-1])
        return stamp, (await asyncio.to_thread(from_json, SavedControl, control)).named_keys

    own, stamp = await reader.latest(policy=manifest.policy)
    states = [await read_states(own, stamp)]
    for last in {(backup.cluster, backup.policy): backup for backup in await reader.manifests()}.values():
        if last.number != own.number:
            with suppress(Corrupt, NotFound, VersionRefused):
                states.append(await read_states(last, (await find_archive_end(repository, last))[0]))
    return {name: state for _, keys in sorted(states, key=lambda entry: entry[0]) for name, state in keys}


def _decode_unsaved(rows: Sequence[Row]) -> list[SavedVersion]:
    versions = (decode_placed_row(key, row, {}) for key, row in rows if row)
    return [version for version in versions if version.lacks_data]


def _filter_manifests(manifests: Sequence[Manifest], policy: str, scope: Scope | None) -> list[Manifest]:
    fitting = (backup for backup in manifests if scope is None or backup.scope.covers(scope.bucket, scope.prefix))
    return sorted((backup for backup in fitting if policy in {"", backup.policy}), key=lambda backup: backup.cut)


def _filter_preferring_whole_cluster(manifests: Sequence[Manifest], policy: str, scope: Scope | None) -> list[Manifest]:
    whole = _filter_manifests(manifests, policy, Scope()) if scope is None and not policy else []
    return whole or _filter_manifests(manifests, policy, scope)


def _newest_per_policy(manifests: Sequence[Manifest]) -> list[Manifest]:
    return sorted({backup.policy: backup for backup in manifests}.values(), key=lambda backup: -backup.cut)


def make_not_covered_error(why: str, hint: str = _HINT) -> NotFound:
    """Returns the error for a time of which the repository has no state."""
    return NotFound("repository.not_covered", f"cannot restore to that time: {why}", hint=hint)


def format_stamp(stamp: Stamp) -> str:
    """Formats a stamp as a time in UTC."""
    return format_instant(stamp_ms(stamp))
