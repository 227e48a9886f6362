"""The golden repository of format 2 stays readable, and damage to any of its files is found.

`write_sample` made it. It is never written anew: a new format gets a directory of its own.
"""

from pathlib import Path

import pytest

from dwd.base.errors import Corrupt, VersionRefused
from dwd.features.backup.repository.inventory import check_file
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import open_repository
from dwd.features.backup.repository.writer import open_writer
from tests.support.fakes.backup_data import CLUSTER, IDENTITY, back_up, change, contents, new_writer, put_blobs, version
from tests.support.fakes.format_one import writing_format_one
from tests.support.fakes.golden_versions import BASE, LATE, MARKER, RICH
from tests.support.fakes.lying_target import LyingTarget

ROOT = Path(__file__).parent / "golden" / "2"
GOLDEN = {str(file.relative_to(ROOT)): file.read_bytes() for file in sorted(ROOT.rglob("*")) if file.is_file()}
BODIES = [version("packed", b"a secret" * 99), version("raw", bytes(range(256))), version("tiny")]
STATES = [BASE, [*BASE, *BODIES], [*BASE, *BODIES[:2], LATE, BODIES[2]], [RICH, MARKER, *BODIES[:2], LATE, BODIES[2]]]


async def write_sample(target, scratch):
    """Writes a backup in format 1, two that add runs to its page, and one that merges them."""
    with writing_format_one():
        writer = await new_writer(target, scratch, secret=b"k" * 32)
    tree = (await back_up(writer, BASE, 1)).tree
    writer = await open_writer(writer.repository, CLUSTER)
    await put_blobs(writer, [LATE])
    rounds = [[change(2, one) for one in BODIES], [change(3, LATE)], [change(4, BASE[0], removed=True)]]
    for changes in rounds:
        draft = writer.draft(tree)
        await draft.apply(changes)
        tree = (await back_up(writer, [], changes[0].stamp, tree=await draft.save())).tree


async def test_format_two_is_read_when_the_code_has_changed(tmp_path):
    reader = Reader(await open_repository(LyingTarget(GOLDEN), IDENTITY, scratch=tmp_path))
    views = [await reader.view(manifest) for manifest in await reader.manifests()]
    assert [await contents(view) for view in views] == STATES
    assert [await view.content_root() for view in views] == [view.manifest.content_root for view in views]


async def test_the_same_kinds_of_files_are_written_and_none_shows_its_content(tmp_path):
    await write_sample(fresh := LyingTarget(), tmp_path)
    kinds = [
        {(Path(path).parent, Path(path).suffix, data[:6]) for path, data in f.items()} for f in (fresh.stored, GOLDEN)
    ]
    assert kinds[0] == kinds[1]
    assert not any(
        word in stored for stored in fresh.stored.values() for word in (b"secret", b"photos", b"\x10\x11\x12\x13\x14")
    )


@pytest.mark.parametrize("harm", ["first", "middle", "last", "cut", "longer", "empty", "swap", "newer"])
async def test_the_file_is_named_when_it_is_damaged(tmp_path, harm):
    repository = await open_repository(target := LyingTarget(GOLDEN), IDENTITY, scratch=tmp_path)
    for at, (path, stored) in enumerate(GOLDEN.items()):
        assert await check_file(repository, path) == len(stored)
        other, newer = list(GOLDEN.values())[at - 1], b"DWDB\0\3" + stored[6:]
        harmed = {"cut": stored[:-1], "longer": stored + b"\0", "empty": b"", "swap": other, "newer": newer}
        target.stored[path] = harmed.get(harm, stored)
        if harm not in harmed:
            target.flip(path, {"first": 0, "middle": len(stored) // 2, "last": -1}[harm])
        with pytest.raises(VersionRefused if harm == "newer" else Corrupt, match=path):
            await check_file(repository, path)
