"""The backup repositories of all releases are read, continued and pruned."""

import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.ids import stamp_from_unix_ms, stamp_ms
from dwd.base.units import DAY_MS
from dwd.features.backup.maintenance.prune_job import _is_prunable
from dwd.features.backup.maintenance.repo_scan import RepoScan
from dwd.features.backup.repository.chain import replace_with_stub
from dwd.features.backup.repository.identities import read_identity
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repack import repack_tree
from dwd.features.backup.repository.repository import open_repository
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.repository.writer import open_writer
from tests.compat.regions import REPOSITORY, REPOSITORY_KEY
from tests.compat.releases import DATA, KEPT, RELEASES
from tests.support.fakes.backup_data import back_up, change, put_blobs, version

pytestmark = pytest.mark.slow
ADDED = [version("small", b"x" * 999, bucket="added"), version("large", bucket="added", blobs=[b"a new blob"])]


def unpack_repository(release, root):
    with tarfile.open(KEPT / release / DATA) as kept:
        for member in kept:
            if member.isfile() and Path(member.name).parts[0] in {REPOSITORY, REPOSITORY_KEY}:
                (file := root / member.name).parent.mkdir(parents=True, exist_ok=True)
                file.touch(0o600)
                file.write_bytes(kept.extractfile(member).read())


async def reopen(root, node):
    target, identity = DirectoryTarget(root / REPOSITORY), read_identity(root / REPOSITORY_KEY)
    return await open_repository(target, identity, scratch=root / node)


async def read_backup(root, manifest):
    view = await Reader(await reopen(root, f"reader-{manifest.number}")).view(manifest)
    versions = [one async for one in view.versions()]
    assert (len(versions), await view.content_root()) == (manifest.versions, manifest.content_root)
    return {one.name: (one, [await view.read_block(block) for block in one.blocks]) for one in versions}


async def continue_backups(root, previous, changes, *, days=1):
    async def spend(_size):
        pass

    repository = await reopen(root, f"writer-{previous.number}")
    writer = await open_writer(repository, repository.config.owner)
    draft, cut = writer.draft(previous.tree), stamp_from_unix_ms(stamp_ms(previous.cut) + days * DAY_MS)
    await put_blobs(writer, [one.after for one in changes if one.after])
    await draft.apply([replace(one, stamp=cut) for one in changes])
    tree = await repack_tree(writer, await draft.save(), spend)
    return await back_up(writer, [], cut, tree=tree, policy=previous.policy, hold=cut, positions={})


async def prune_all_but(root, manifest):
    repository = await reopen(root, "pruner")
    for backup in await Reader(repository).manifests():
        if backup.number != manifest.number:
            await replace_with_stub(repository, backup.number)
    await (scan := RepoScan(repository)).scan_all({})
    async for file in scan.iter_needed_files():
        await scan.check(file)
    assert not scan.findings
    for path in [file.path async for file in scan.iter_unused_files() if _is_prunable(file.path)]:
        await repository.target.delete(path)
    await repository.start_generation(repository.config.owner)


@pytest.mark.parametrize("release", RELEASES[1:])
async def test_repository_of_a_release_is_read_continued_and_pruned(release, tmp_path):
    unpack_repository(release, tmp_path)
    kept = (await Reader(await reopen(tmp_path, "lister")).manifests())[-1]
    before, packs = await read_backup(tmp_path, kept), set(tmp_path.glob(f"{REPOSITORY}/packs/*"))
    assert any(blocks for _, blocks in before.values())

    second = await continue_backups(tmp_path, kept, [change(0, one) for one in ADDED])
    assert sum(file.stat().st_size for file in set(tmp_path.glob(f"{REPOSITORY}/packs/*")) - packs) < 2_000
    assert await read_backup(tmp_path, kept) == before
    await prune_all_but(tmp_path, second)
    after = await read_backup(tmp_path, second)
    assert [after.pop(one.name)[0] for one in ADDED] == ADDED
    assert after == before

    removals = [change(0, one, removed=True) for one in ADDED]
    third = await continue_backups(tmp_path, second, removals, days=31)
    await prune_all_but(tmp_path, third)
    assert (third.content_root, await read_backup(tmp_path, third)) == (kept.content_root, before)
    assert {file.suffix for file in tmp_path.glob(f"{REPOSITORY}/pages/*")} == {".run"}
