"""Replaces unreadable manifests with those of a copy, or rebuilds one from the files that no manifest references."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from dwd.base.ids import Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.json_form import from_json
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.repository.chain import Chain, read_manifest_or_stub
from dwd.features.backup.repository.core.nodes import ROOT, Root, merkle_root_of
from dwd.features.backup.repository.core.segments import Segment, parse_archive_path
from dwd.features.backup.repository.core.values import Manifest, ShardPosition, numbered_path, parse_path_number
from dwd.features.backup.repository.salvage.files import SalvageRepository

UNREFERENCED_FILES_MAX = 200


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
