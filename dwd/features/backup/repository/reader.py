"""Tells what a repository can restore, and opens views of it.

Invariant: a view is given only for a stamp up to which sealed files vouch for every shard.
"""

from __future__ import annotations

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
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.repository.archive import FOR_EVER, SegmentWalk, control_paths, is_ended, loaded, reach
from dwd.features.backup.repository.chain import read_chain, read_link
from dwd.features.backup.repository.core.damage import damaged
from dwd.features.backup.repository.core.segments import control_before, decode_segment
from dwd.features.backup.repository.core.values import Gap, Manifest, Tree, Window, number_in, numbered
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.spool import Spool
from dwd.features.backup.repository.view import View
from dwd.meta.core.control.rows import Standing

_HINT = "run `dwctl backup list` to see what can be restored"
_END_HINT = f"an idle archive advances only every five minutes; pass `--at latest` for its newest state, or {_HINT}"


class Reader:
    """Reads a repository, whoever owns it. An empty `policy` means any."""

    def __init__(self, repository: Repository) -> None:
        self.repository = repository

    async def manifests(self, policy: str = "") -> list[Manifest]:
        """Returns the sound backups, oldest first. `read_chain` tells about the others."""
        return _chosen((await read_chain(self.repository, stubs=False)).manifests, policy, None)

    async def manifest(self, backup: str) -> Manifest:
        """Returns the backup with an id such as b17. Raises NotFound, and Corrupt if it was lost."""
        number = int(found[1]) if (found := re.fullmatch(r"b([0-9]{1,10})", backup)) else 0
        path, target = numbered("manifests", number), self.repository.target
        if await target.exists(numbered("stubs", number)):
            raise NotFound("repository.pruned", f"backup {backup} was pruned", hint=_HINT)
        if await target.exists(path) or 0 < number <= (await read_chain(self.repository, stubs=False)).newest:
            link, _ = await read_link(self.repository, path)
            if isinstance(link, Manifest):
                return link
        raise NotFound("repository.no_such_backup", f"backup {backup[:40]!r} not found", hint=_HINT)

    async def windows(self, policy: str = "") -> list[Window]:
        """Returns what the names of the files promise, by policy and time. A backup alone is a window of one stamp."""
        manifests = sorted(await self.manifests(policy), key=lambda one: one.policy)
        found: list[Window] = []
        for at, manifest in enumerate(manifests, 1):
            following = [one.cut for one in manifests[at : at + 1] if one.policy == manifest.policy]
            last, _ = await reach(self.repository, manifest, min(following, default=FOR_EVER))
            window = Window(policy=manifest.policy, scope=manifest.scope, first=manifest.cut, last=last)
            if found and (found[-1].policy, found[-1].scope, found[-1].last) == (
                window.policy,
                window.scope,
                window.first,
            ):
                window = replace(window, first=found.pop().first)
            found.append(window)
        return found

    async def gaps(self, policy: str = "") -> list[Gap]:
        """Returns the times between the windows of each policy."""
        return [
            Gap(policy=one.policy, after=one.last, before=other.first)
            for one, other in pairwise(await self.windows(policy))
            if one.policy == other.policy and one.last < other.first
        ]

    async def tree(self, manifest: Manifest) -> Tree:
        """Returns the pages of a backup, checked against its Merkle root."""
        tree = await self.repository.tree(manifest.tree)
        if await asyncio.to_thread(lambda: tree.merkle_root) != manifest.merkle_root:
            raise damaged(manifest.tree, f"does not match the Merkle root in {manifest.path}")
        return tree

    async def view(self, manifest: Manifest, stamp: Stamp | None = None) -> View:
        """Returns the state at a backup's cut, or at a later stamp. Raises NotFound repository.not_covered, Corrupt."""
        stamp = manifest.cut if stamp is None else stamp
        if stamp < manifest.cut or (stamp > manifest.cut and not manifest.positions):
            raise _not_covered(f"backup {manifest.id} was taken at {_time(manifest.cut)}")
        if stamp > manifest.cut and await is_ended(self.repository, manifest):
            raise _not_covered(f"the changes after backup {manifest.id} ({_time(manifest.cut)}) were pruned")
        tree, changes = await self.tree(manifest), Spool(self.repository.scratch)
        packs, control, named = set(tree.packs), [manifest.control], Stamp(0)
        if stamp > manifest.cut:
            for start in manifest.positions:
                walk = SegmentWalk(self.repository, manifest, start)
                async for plain in loaded(self.repository, walk.segments(stamp)):
                    needed, rows = await asyncio.to_thread(decode_segment, plain)
                    if named < control_before(plain) <= stamp:
                        named = control_before(plain)
                    packs.update(needed)
                    await changes.put(row for row in rows if manifest.cut < row[0] <= stamp)
                if walk.covered < stamp:
                    whose = f" of shard {start.shard}" if start.shard else ""
                    raise walk.hole or _not_covered(f"the archive{whose} ends at {_time(walk.covered)}", _END_HINT)
            control = await control_paths(self.repository, manifest, stamp, named)
        return View(
            self.repository, manifest, stamp=stamp, tree=tree, changes=changes, packs=packs, control_paths=control
        )

    async def view_at(self, stamp: Stamp | None = None, *, policy: str = "", scope: Scope | None = None) -> View:
        """Returns the state at a stamp, or the latest one. Only backups that hold all of `scope` are considered.

        Without a scope, a backup of the whole cluster is preferred. People name times by the millisecond, so the last
        stamp of one also finds a window that ends within it. Raises as `view` does.
        """
        if stamp is None:
            return await self.view(*await self.latest(policy=policy, scope=scope))
        chain = await read_chain(self.repository, stubs=False)
        earlier = [one for one in _widest(chain.manifests, policy, scope) if one.cut <= stamp]
        errors: list[DwError] = []
        for manifest in _newest_of_each(earlier):
            try:
                return await self.view(manifest, stamp)
            except (NotFound, Corrupt, VersionRefused) as error:
                errors.append(error)
        if stamp_ms(Stamp(stamp + 1)) > stamp_ms(stamp):
            for manifest in _newest_of_each(earlier):
                end, holes = await reach(self.repository, manifest, stamp)
                if end < stamp and stamp_ms(end) == stamp_ms(stamp) and not holes:
                    return await self.view(manifest, end)
        raise next(iter([*errors, *chain.damage]), _not_covered("no backup of this scope is old enough"))

    async def latest(self, *, policy: str = "", scope: Scope | None = None) -> tuple[Manifest, Stamp]:
        """Returns the newest state. Raises NotFound, and Corrupt if damage may hide a newer one."""
        chain = await read_chain(self.repository, stubs=False)
        candidates = _newest_of_each(_widest(chain.manifests, policy, scope))
        sound, newest = {one.number for one in chain.manifests}, max((one.number for one in candidates), default=0)
        for error in chain.damage:
            if (number := number_in(str(error.fields.get("file", "")))) > newest and number not in sound:
                raise error
        if not candidates:
            raise NotFound("repository.no_such_backup", "the repository has no backup of this scope", hint=_HINT)
        reaches = [(one, *await reach(self.repository, one)) for one in candidates]
        manifest, stamp, holes = max(reaches, key=lambda one: one[1])
        if holes:
            earlier = f"a time before {_time(stamp)} or to backup {manifest.id}"
            holes[0].hint = f"recover the file from a copy, or restore to {earlier}"
            raise holes[0]
        return manifest, stamp


async def named_key_states(reader: Reader, manifest: Manifest) -> dict[str, Standing]:
    """Returns the last state that any writer and policy has saved of each named key. A later writer may lack keys.

    Raises NotFound, Corrupt and VersionRefused for the policy of this backup.
    """
    repository = reader.repository

    async def saved(base: Manifest, stamp: Stamp) -> tuple[Stamp, tuple[tuple[str, Standing], ...]]:
        paths = await control_paths(repository, base, stamp, Stamp(0)) if base.positions else [base.control]
        return stamp, (await asyncio.to_thread(from_json, SavedControl, await repository.load(paths[-1]))).named_keys

    own, stamp = await reader.latest(policy=manifest.policy)
    found = [await saved(own, stamp)]
    for last in {(one.cluster, one.policy): one for one in await reader.manifests()}.values():
        if last.number != own.number:
            with suppress(Corrupt, NotFound, VersionRefused):
                found.append(await saved(last, (await reach(repository, last))[0]))
    return {name: state for _, keys in sorted(found, key=lambda one: one[0]) for name, state in keys}


def _chosen(manifests: Sequence[Manifest], policy: str, scope: Scope | None) -> list[Manifest]:
    fitting = (one for one in manifests if scope is None or one.scope.covers(scope.bucket, scope.prefix))
    return sorted((one for one in fitting if policy in {"", one.policy}), key=lambda one: one.cut)


def _widest(manifests: Sequence[Manifest], policy: str, scope: Scope | None) -> list[Manifest]:
    whole = _chosen(manifests, policy, Scope()) if scope is None and not policy else []
    return whole or _chosen(manifests, policy, scope)


def _newest_of_each(manifests: Sequence[Manifest]) -> list[Manifest]:
    return sorted({one.policy: one for one in manifests}.values(), key=lambda one: -one.cut)


def _not_covered(why: str, hint: str = _HINT) -> NotFound:
    return NotFound("repository.not_covered", f"cannot restore to that time: {why}", hint=hint)


def _time(stamp: Stamp) -> str:
    return format_instant(stamp_ms(stamp))
