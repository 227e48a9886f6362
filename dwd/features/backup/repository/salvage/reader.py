"""Opens views that go on past damage, and finds the other backups that may stand in for what is damaged.

An unreadable manifest is replaced with that of a copy, or rebuilt from the files that no manifest references.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Collection
from dataclasses import replace
from typing import NamedTuple, cast

from dwd.base.errors import Corrupt, DwError, NotFound
from dwd.base.ids import Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.json_form import from_json
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.repository.archive import FOR_EVER, find_archive_end, find_control_paths, load_control
from dwd.features.backup.repository.chain import Chain, read_manifest_or_stub
from dwd.features.backup.repository.core.damage import DAMAGE
from dwd.features.backup.repository.core.nodes import ROOT, Root, merkle_root_of
from dwd.features.backup.repository.core.segments import ControlEntry, Segment, control_folder, parse_archive_path
from dwd.features.backup.repository.core.values import Manifest, ShardPosition, Tree, numbered_path, parse_path_number
from dwd.features.backup.repository.reader import Reader, find_later_damage, format_stamp
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.salvage.files import FindOthers, SalvageRepository
from dwd.features.backup.repository.salvage.segments import find_readable_end, replay_archive
from dwd.features.backup.repository.salvage.view import SalvageView

BACKUPS_SEARCHED_MAX = 16
"""How many backups of each repository are searched for damaged data: those that are closest in time."""
SUBSTITUTES_MAX = 8
"""How many backups may stand in for each other in turn, if they share a damaged file."""
SNAPSHOTS_TRIED_MAX = 16
_NO_CONTROL_STATE = b"{}"
UNREFERENCED_FILES_MAX = 200


class SalvageReader(Reader):
    """A reader for restores. It fails because of damage only if no backup is left at all."""

    repository: SalvageRepository
    _tolerates_damage = True

    def __init__(self, repository: Repository, find_others: FindOthers | None = None) -> None:
        is_wrapped = isinstance(repository, SalvageRepository)
        super().__init__(repository if is_wrapped else SalvageRepository(repository, find_others))
        self._rebuilt: Manifest | None = None

    async def manifest(self, backup: str) -> Manifest:
        try:
            return await super().manifest(backup)
        except (*DAMAGE, NotFound):
            for manifest in (*(await self._read_chain()).manifests, self._rebuilt):
                if manifest and manifest.id == backup:
                    return manifest
            raise

    async def view(
        self, manifest: Manifest, stamp: Stamp | None = None, substitutes: list[Backup] | None = None
    ) -> SalvageView:
        """Returns the state at the backup's timestamp, or at the later `stamp`. Raises NotFound.

        `substitutes` may stand in for its tree, in this order. By default, they are the closest backups.
        """
        stamp = manifest.cut if stamp is None else stamp
        await self._require_archive(manifest, stamp)
        tree: Root | Tree | DwError
        control: list[str] | DwError = [manifest.control]
        try:
            tree = await self.read_top(manifest)
        except DAMAGE as error:
            tree = error
        replay = await replay_archive(self.repository, manifest, stamp)
        if stamp > manifest.cut:
            try:
                control = await find_control_paths(self.repository, manifest, stamp, replay.control)
            except Corrupt as error:
                control = error
        alternatives = _OtherBackups(Backup(self, manifest), stamp, substitutes)
        view = SalvageView(
            self.repository, manifest, stamp=stamp, tree=tree, replay=replay, control=control, alternatives=alternatives
        )
        if manifest == self._rebuilt:
            view.doubts.append(
                f"{manifest.path} is missing or damaged, so backup {manifest.id} was pieced together from its other "
                "files: check that all buckets and their settings are there"
            )
        return view

    async def view_at(self, stamp: Stamp | None = None, *, policy: str = "", scope: Scope | None = None) -> SalvageView:
        view = cast("SalvageView", await super().view_at(stamp, policy=policy, scope=scope))
        if stamp is None:
            _, unreadable = await self.find_end(view.manifest)
            newest = find_later_damage(await self._read_chain(), view.manifest.number)
            view.later_damage = next(iter(unreadable), newest)
        return view

    async def find_end(self, manifest: Manifest, until: Stamp = FOR_EVER) -> tuple[Stamp, list[Corrupt]]:
        return await find_readable_end(self.repository, manifest, until)

    async def _read_chain(self) -> Chain:
        """Adds what can be recovered of the lost manifests. One is not missed if an earlier archive goes past it."""
        chain = await add_copied_manifests(self.repository, await super()._read_chain())
        self._rebuilt = rebuilt = await rebuild_newest_manifest(self.repository, chain)
        if rebuilt is None:
            return chain
        if chain.manifests and (await find_archive_end(self.repository, chain.manifests[-1]))[0] > rebuilt.cut:
            return replace(chain, damage=())
        return replace(chain, manifests=(*chain.manifests, rebuilt))


class Backup(NamedTuple):
    reader: SalvageReader
    manifest: Manifest


class _OtherBackups:
    """The `Alternatives` of a view: the backups of the same cluster, in any repository."""

    def __init__(self, own: Backup, stamp: Stamp, substitutes: list[Backup] | None) -> None:
        self._own, self._stamp, self._substitutes = own, stamp, substitutes
        self._repository = own.reader.repository
        self._backups: list[Backup] = []
        self._searched: list[SalvageRepository] | None = None
        self._views: dict[tuple[Backup, Stamp], SalvageView | None] = {}
        self._substitute: SalvageView | None = None
        self._lock = asyncio.Lock()

    async def iter_views(self) -> AsyncIterator[SalvageView]:
        """Yields each backup. The last one before the view in each repository also comes with its archive."""
        replayed = set[SalvageReader]()
        for backup in await self._list_backups():
            stamps = [backup.manifest.cut]
            if backup.manifest.cut <= self._stamp and backup.reader not in replayed:
                replayed.add(backup.reader)
                stamps.append(self._stamp)
            for stamp in stamps:
                if view := await self._open(backup, stamp):
                    yield view

    async def open_substitute(self) -> SalvageView | None:
        own = self._own.manifest
        if self._substitute:
            return self._substitute
        backups = self._substitutes
        if backups is None:
            fitting = [
                b for b in await self._list_backups() if b.manifest.scope.covers(own.scope.bucket, own.scope.prefix)
            ]
            backups = sorted(
                fitting, key=lambda backup: (backup.manifest.cut > own.cut, abs(backup.manifest.cut - own.cut))
            )
            backups = [*backups[: SUBSTITUTES_MAX // 2], *backups[SUBSTITUTES_MAX // 2 :][-SUBSTITUTES_MAX // 2 :]]
        for number, (reader, manifest) in enumerate(backups, 1):
            with self._repository.trying(reader.repository):
                end, _ = await reader.find_end(manifest, max(manifest.cut, own.cut))
                self._substitute = await reader.view(manifest, end, backups[number:])
                break
        return self._substitute

    async def read_control(self) -> tuple[bytes, str]:
        async for repository, path, stamp in self._iter_control_states():
            with self._repository.trying(repository):
                control, when = await load_control(repository, path), format_stamp(stamp)
                return control, f"the users, buckets and settings are those of {when}: review them"
        return _NO_CONTROL_STATE, "no users, access keys or settings are known, and new buckets get the defaults"

    async def _iter_control_states(self) -> AsyncIterator[tuple[Repository, str, Stamp]]:
        """Yields the archived snapshots around the view's stamp, and then those of backups, the closest first."""
        own, earlier, later = self._own.manifest, deque[ControlEntry](maxlen=SNAPSHOTS_TRIED_MAX), list[ControlEntry]()
        if own.positions:
            async for file in self._repository.target.files(control_folder(own.policy, own.hold)):
                if isinstance(entry := parse_archive_path(file.path), ControlEntry):
                    nearby = earlier if entry.stamp <= self._stamp else later
                    if not (entry.base and len(nearby) > 1 and nearby[-1].base == nearby[-2].base == entry.base):
                        nearby.append(entry)
                    elif nearby is earlier:  # two sets of changes are enough, since all are lost with their base
                        nearby[-2], nearby[-1] = nearby[-1], entry
                if len(later) == SNAPSHOTS_TRIED_MAX:
                    break
        states = [(self._repository, entry.path, entry.stamp) for entry in (*earlier, *later)]
        for reader, manifest in (self._own, *await self._list_backups()):
            if manifest.scope.covers(own.scope.bucket, own.scope.prefix):
                states.append((reader.repository, manifest.control, manifest.cut))
        for state in sorted(states, key=lambda state: abs(state[2] - self._stamp)):
            yield state

    async def _list_backups(self) -> list[Backup]:
        """Returns the other backups, the closest in time first."""
        async with self._lock:
            if (others := await self._repository.list_others()) is not self._searched:
                own, backups = self._own.manifest, list[Backup]()
                for reader in (self._own.reader, *map(SalvageReader, others)):
                    with self._repository.trying(reader.repository):
                        same = [Backup(reader, m) for m in await reader.manifests() if m.cluster == own.cluster]
                        backups += sorted(set(same) - {self._own}, key=self._measure_distance)[:BACKUPS_SEARCHED_MAX]
                self._backups, self._searched, self._views = sorted(backups, key=self._measure_distance), others, {}
            return self._backups

    def _measure_distance(self, backup: Backup) -> int:
        return abs(backup.manifest.cut - self._own.manifest.cut)

    async def _open(self, backup: Backup, until: Stamp) -> SalvageView | None:
        """Opens a backup with the changes that its archive has up to `until`."""
        async with self._lock:
            if (backup, until) not in self._views:
                view, (reader, manifest) = None, backup
                with self._repository.trying(reader.repository):
                    end = (await reader.find_end(manifest, until))[0] if until > manifest.cut else until
                    view = await reader.view(manifest, end, []) if end > manifest.cut or until == end else None
                self._views[backup, until] = view
            return self._views[backup, until]


def list_lost_numbers(chain: Chain) -> list[int]:
    """Returns the numbers of the backups whose manifests cannot be read."""
    paths = (str(error.fields.get("file", "")) for error in chain.damage)
    numbers = {parse_path_number(path) for path in paths if path.startswith("manifests/")}
    return sorted(numbers - {manifest.number for manifest in chain.manifests})


async def add_copied_manifests(repository: SalvageRepository, chain: Chain) -> Chain:
    """Returns the chain with the lost manifests that a copy of the repository has."""
    manifests = {manifest.number: manifest for manifest in chain.manifests}
    for number in list_lost_numbers(chain):
        for copy in await repository.list_copies():
            with repository.trying(copy):
                link, _ = await read_manifest_or_stub(copy, numbered_path("manifests", number))
                if isinstance(link, Manifest):
                    manifests.setdefault(number, link)
    return replace(chain, manifests=tuple(manifests[number] for number in sorted(manifests)))


async def rebuild_newest_manifest(repository: SalvageRepository, chain: Chain) -> Manifest | None:
    """Returns a substitute for the newest manifest if that is lost, and its tree's root can be identified.

    The root says when it was taken. The policy and the saved control state are the most likely ones, so callers must
    tell the user. It gives up if the repository has several policies.
    """
    is_lost = chain.newest in list_lost_numbers(chain) or not chain.newest
    if not is_lost or len({(manifest.policy, manifest.scope) for manifest in chain.manifests}) > 1:
        return None
    previous = chain.manifests[-1] if chain.manifests else None
    roots: list[tuple[Root, str, str]] = []
    for path in await _list_unreferenced(repository, "trees/", ROOT, {manifest.tree for manifest in chain.manifests}):
        with repository.trying(repository):
            if not (root := from_json(Root, plain := await repository.load(path))).is_draft:
                roots.append((root, path, merkle_root_of(plain)))
    if not roots:
        return None
    root, tree, merkle_root = max(roots, key=lambda entry: entry[0].cut_unix_ms)
    if previous and root.cut_unix_ms <= stamp_ms(previous.cut):
        return None
    controls = await _list_unreferenced(repository, "control/", "", {manifest.control for manifest in chain.manifests})
    manifest = Manifest(
        number=max(1, chain.newest),
        previous="",
        cluster=repository.config.owner,
        policy=previous.policy if previous else "",
        scope=previous.scope if previous else Scope(),
        hold=0,
        cut=stamp_from_unix_ms(root.cut_unix_ms),
        positions=(),
        tree=tree,
        control=controls[0] if controls else previous.control if previous else "control/unknown",
        versions=root.totals.versions,
        object_bytes=root.totals.object_bytes,
        merkle_root=merkle_root,
        content_root=root.totals.content_root,
        unsaved=root.totals.unsaved,
    )
    return await _add_archive(repository, manifest)


async def _list_unreferenced(
    repository: SalvageRepository, folder: str, suffix: str, referenced: Collection[str]
) -> list[str]:
    """Returns the newest files of a kind that are not among those referenced, newest first."""
    files = [
        file
        async for file in repository.target.files(folder)
        if file.path.endswith(suffix) and file.path not in referenced
    ]
    return [file.path for file in sorted(files, key=lambda file: -file.modified_unix_ms)[:UNREFERENCED_FILES_MAX]]


async def _add_archive(repository: SalvageRepository, manifest: Manifest) -> Manifest:
    """Links the manifest to the archive that continues soonest after it. Such a segment also gives its exact stamp."""
    first: Segment | None = None
    async for file in repository.target.files(f"archive/{manifest.policy}/" if manifest.policy else "archive/"):
        segment = parse_archive_path(file.path)
        if isinstance(segment, Segment) and stamp_ms(Stamp(segment.after)) >= stamp_ms(manifest.cut):
            first = min(first or segment, segment, key=lambda segment: segment.after)
    if first is None:
        return manifest
    cut = Stamp(first.after) if stamp_ms(Stamp(first.after)) == stamp_ms(manifest.cut) else manifest.cut
    positions = (ShardPosition(shard=first.shard, position=cut),)
    return replace(manifest, policy=first.policy, hold=first.hold, cut=cut, positions=positions)
