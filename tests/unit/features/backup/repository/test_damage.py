"""The golden repository of format 1: it stays readable, and whatever is done to it is named.

`write_sample` made it. It is never written anew: a new format gets a directory of its own.
"""

from pathlib import Path

import pytest

from dwd.base.errors import (
    AlreadyExists,
    Corrupt,
    DwError,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    SafetyRefused,
    VersionRefused,
)
from dwd.features.backup.repository.chain import read_chain, replace_with_stub
from dwd.features.backup.repository.identities import new_identity, parse_identity
from dwd.features.backup.repository.inventory import check_file, list_archive_entries, list_needed_files
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import open_repository
from dwd.features.backup.repository.writer import open_writer
from tests.support.fakes.backup_data import CLUSTER, IDENTITY, back_up, change, contents, new_writer, ship
from tests.support.fakes.format_one import writing_format_one
from tests.support.fakes.golden_versions import BASE, LATE, MARKER, RICH
from tests.support.fakes.lying_target import LyingTarget

ROOT = Path(__file__).parent / "golden" / "1"
GOLDEN = {str(file.relative_to(ROOT)): file.read_bytes() for file in sorted(ROOT.rglob("*")) if file.is_file()}


async def write_sample(target, scratch):
    with writing_format_one():
        writer = await new_writer(target, scratch, secret=b"k" * 32)
    for cut in (8, 9, 10):
        await back_up(writer, BASE, cut)
    await replace_with_stub(writer.repository, 2)
    await ship(writer, 0, 20, [change(15, LATE)])
    await writer.archive_control_state("all", 1, 30, b"later control")
    await ship(writer, 1, 30, [change(25, BASE[0], removed=True)])
    await ship(writer, 2, 40)


async def read_all(target, scratch):
    repository = await open_repository(target, IDENTITY, scratch=scratch)
    for error in (await read_chain(repository, newest=3)).damage:
        raise error
    view = await Reader(repository).view_at(40)
    assert (await contents(view), await view.control()) == ([RICH, MARKER, LATE], b"later control")


@pytest.fixture
def target():
    return LyingTarget(GOLDEN)


@pytest.fixture
async def repository(target, tmp_path):
    return await open_repository(target, IDENTITY, scratch=tmp_path)


async def test_format_one_is_read_and_written_when_the_code_has_changed(target, repository, tmp_path):
    await read_all(target, tmp_path)
    view = await Reader(repository).view_at(10)
    assert (await contents(view), await view.content_root()) == (BASE, view.manifest.content_root)
    await write_sample(fresh := LyingTarget(), tmp_path)
    assert fresh.below(("pages/", "archive/")) == target.below(("pages/", "archive/"))
    assert not any(word in stored for stored in fresh.stored.values() for word in (b"secret", b"photos", b"oneone"))


async def test_every_file_is_needed_when_nothing_was_left_over(repository):
    needers = [*await Reader(repository).manifests(), *[one async for one in list_archive_entries(repository)]]
    needed = {path for one in needers for path in await list_needed_files(repository, one)}
    assert GOLDEN.keys() ^ needed == {"config/0000000001", "stubs/0000000002"}


@pytest.mark.parametrize("harm", ["first", "middle", "last", "cut", "empty", "swap", "newer"])
async def test_the_file_is_named_when_it_is_damaged(target, repository, tmp_path, harm):
    for at, (path, stored) in enumerate(GOLDEN.items()):
        target.stored = dict(GOLDEN)
        assert await check_file(repository, path) == len(stored)
        other, newer = list(GOLDEN.values())[at - 1], b"DWDB\0\3" + stored[6:]
        target.stored[path] = {"cut": stored[:-1], "empty": b"", "swap": other, "newer": newer}.get(harm, stored)
        if target.stored[path] == stored:
            target.flip(path, {"first": 0, "middle": len(stored) // 2, "last": -1}[harm])
        kind = VersionRefused if harm == "newer" else Corrupt
        with pytest.raises(kind, match=path):
            await check_file(repository, path)
        if not path.startswith("control/"):  # the archive has a later one
            with pytest.raises(kind) as raised:
                await read_all(target, tmp_path / str(at))
            assert raised.value.fields["file"] == path


@pytest.mark.parametrize("only_unlisted", [False, True])
async def test_nothing_wrong_is_returned_when_a_file_is_missing(tmp_path, only_unlisted):
    for at, path in enumerate(GOLDEN):
        target = LyingTarget(GOLDEN)
        target.hidden.add(path)
        if not only_unlisted:
            del target.stored[path]
        if path.startswith(("con", "pa", "trees/") if only_unlisted else "control/"):
            await read_all(target, tmp_path / str(at))
            continue
        with pytest.raises(DwError) as raised:
            await read_all(target, tmp_path / str(at))
        if f"-{40:016x}-" in path:
            assert raised.value.code == "repository.not_covered"
        else:
            named = raised.value.fields["file"].removesuffix("*")
            assert path.startswith((named, named.replace("manifests", "stubs")))


@pytest.mark.parametrize("path", ["manifests/0000000003", min(GOLDEN, default="")])
async def test_latest_is_refused_when_damage_hides_a_newer_state(target, repository, path):
    if path.startswith("archive/"):
        del target.stored[path]
    else:
        target.flip(path)
    with pytest.raises(Corrupt):
        await Reader(repository).view_at()
    assert await contents(await Reader(repository).view_at(8)) == BASE


async def test_the_chain_breaks_when_an_old_version_of_a_manifest_comes_back(target, repository):
    writer, old = await open_writer(repository, CLUSTER), target.stored.pop("manifests/0000000003")
    await back_up(writer, [], 50)
    await back_up(writer, [], 60)
    target.stored["manifests/0000000003"] = old
    assert [one.fields["file"] for one in (await read_chain(repository)).damage] == ["manifests/0000000003"]


@pytest.mark.parametrize(("backup", "code"), [("b2", "pruned"), ("b4", "no_such"), ("../x", "no_such")])
async def test_a_backup_is_not_found_when_it_was_pruned_or_never_made(repository, backup, code):
    with pytest.raises(NotFound, match=code):
        await Reader(repository).manifest(backup)


async def test_an_identity_opens_when_it_is_a_recipient(target, repository, tmp_path):
    other = parse_identity(new_identity().text())
    for key in (other, bytes(32)):
        with pytest.raises(PermissionDenied, match="config/0000000001"):
            await open_repository(target, key, scratch=tmp_path)
    with pytest.raises(InvalidArgument, match="mistyped"):
        await repository.add_recipient(other.recipient[:-2])
    await repository.add_recipient(other.recipient, escrow=True)
    await repository.remove_recipient(IDENTITY.recipient)
    assert [one.escrow for one in (await open_repository(target, other, scratch=tmp_path)).config.recipients] == [True]
    with pytest.raises(InvalidArgument):
        await repository.remove_recipient(other.recipient)


async def test_a_forged_repository_is_refused_when_the_fingerprint_is_pinned(target, repository, tmp_path):
    await new_writer(forged := LyingTarget(), tmp_path)
    pinned = parse_identity(f"{IDENTITY.text()}pin {repository.fingerprint}\n")
    for identity, fingerprint in ((pinned, ""), (IDENTITY, repository.fingerprint)):
        await open_repository(target, identity, scratch=tmp_path, fingerprint=fingerprint)
        with pytest.raises(Corrupt, match="wrong_fingerprint"):
            await open_repository(forged, identity, scratch=tmp_path, fingerprint=fingerprint)


async def test_a_second_cluster_writes_only_when_it_has_taken_over(target, repository, tmp_path):
    writer, second = await open_writer(repository, CLUSTER), await open_repository(target, IDENTITY, scratch=tmp_path)
    with pytest.raises(SafetyRefused):
        await open_writer(second, "d" * 32)
    await second.take_over("d" * 32)
    await back_up(await open_writer(second, "d" * 32), [], 50)
    for refused in (ship(writer, 2, 60), ship(writer, 2, 61), back_up(writer, [], 60)):
        with pytest.raises(SafetyRefused):
            await refused
    del target.stored[second.config.path]
    with pytest.raises(Corrupt, match=second.config.path):
        await open_writer(repository, CLUSTER)


async def test_no_repository_is_made_when_the_place_is_taken_or_overwrites(target, tmp_path):
    with pytest.raises(AlreadyExists):
        await new_writer(target, tmp_path)
    target.stored, target.overwrites = {}, True
    with pytest.raises(InvalidArgument, match="overwrites"):
        await new_writer(target, tmp_path)
