"""A repository gives back exactly the states that were written to it."""

import asyncio
from dataclasses import fields, replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from dwd.base.errors import Conflict, Corrupt, DwError, InvalidArgument, NotFound
from dwd.base.ids import stamp_from_unix_ms
from dwd.features.backup.core.saved import SavedBlock, SavedVersion, Scope
from dwd.features.backup.repository import blobs, spool
from dwd.features.backup.repository.chain import read_chain
from dwd.features.backup.repository.core.content_root import content_root
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import open_repository
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.repository.writer import open_writer
from dwd.features.backup.restore.core.spec import format_stamp_time, parse_at
from dwd.meta.core.shard.replication.rows import Content
from tests.support.fakes.backup_data import CLUSTER, IDENTITY, back_up, change, contents, new_writer, ship, version
from tests.support.fakes.lying_target import LyingTarget
from tests.support.sampling import examples

VERSIONS = st.builds(
    version,
    st.text("\0a\U0001f600", min_size=1, max_size=2),
    st.sampled_from([b"", b"x", b"y" * 300]),
    bucket=st.sampled_from(["b", "b-2"]),
    number=st.sampled_from([1, 1 << 62]),
)
MANY = [version(f"k{n:03}", blobs=[b"%d" % n]) for n in range(60)]


@pytest.fixture
def target():
    return LyingTarget()


@pytest.fixture
async def writer(target, tmp_path):
    return await new_writer(target, tmp_path)


@pytest.mark.slow
@settings(max_examples=examples(20), deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))
@given(rounds=st.lists(st.lists(st.tuples(VERSIONS, st.booleans()), min_size=6, max_size=20), min_size=2, max_size=3))
async def test_pages_and_archive_equal_a_model_when_changes_are_random(rounds, tmp_path, monkeypatch):
    monkeypatch.setattr(spool, "BATCH_BYTES", 600)
    writer = await new_writer(LyingTarget(), tmp_path)
    reader, manifest, model, position = Reader(writer.repository), await back_up(writer, [], 1), {}, 0
    for stamp, round_ in enumerate(rounds, 2):
        changes = [change(stamp, one, removed=removed) for one, removed in round_]
        model |= {one.name: one.after for one in changes}
        state = [model[name] for name in sorted(model) if model[name]]
        position = (await ship(writer, position, stamp, changes)).last
        view, name = await reader.view(manifest, stamp), changes[0].name
        assert await contents(view) == state
        scope = Scope(bucket=name.bucket, prefix=name.key[0])
        inside = [one for one in state if scope.covers(one.name.bucket, one.name.key)]
        assert [one async for one in view.versions(scope, after=name)] == [one for one in inside if one.name > name]
        of_key = [one async for one in view.versions_of(name.bucket, name.key)]
        assert of_key == [one for one in inside if one.name.key == name.key]
        draft = writer.draft(manifest.tree, page_bytes=500)
        await draft.apply(changes)
        manifest = await back_up(writer, [], stamp, tree=await draft.save(), positions={1: position})
        assert await contents(await reader.view(manifest)) == state
        assert manifest.content_root == content_root(reversed(state)) == await view.content_root()


async def test_little_is_written_when_little_changed(writer, target):
    first = await back_up(writer, MANY, 10)
    stored, target.gets = set(target.stored), []
    second = await back_up(writer, [], 20, tree=first.tree)
    assert set(target.stored) - stored == {second.path}
    assert not [path for path in target.gets if path.startswith("packs/")]
    await back_up(writer, [version("k030a", blobs=[b"30"])], 30, tree=first.tree)
    assert 1 <= len(set(target.below("pages/")) - stored) <= 2
    assert len(target.below("packs/")) == 1


@pytest.mark.parametrize("loses_answer", [False, True])
async def test_another_node_finishes_when_any_put_fails(writer, target, tmp_path, monkeypatch, loses_answer):
    monkeypatch.setattr(blobs, "BLOBS_MAX", 2)
    empty, target.puts = dict(target.stored), []
    await back_up(writer, MANY[:5], 10)
    for step in range(len(target.puts)):
        failing = LyingTarget(empty)
        failing.failing_put, failing.loses_answer = step + 1, loses_answer
        one, other = [await open_repository(failing, IDENTITY, scratch=tmp_path / node) for node in "ab"]
        with pytest.raises(DwError, match="twin"):
            await back_up(await open_writer(one, CLUSTER), MANY[:5], 10)
        assert (await back_up(await open_writer(other, CLUSTER), MANY[:5], 10)).number == 1
        assert await contents(await Reader(one).view_at()) == MANY[:5]
        assert len(failing.below("packs/")) == 3


async def test_the_chain_is_whole_when_nodes_commit_at_once(tmp_path):
    target = DirectoryTarget(tmp_path / "repository")
    repository = (await new_writer(target, tmp_path)).repository

    async def run(node):
        opened = await open_repository(target, IDENTITY, scratch=tmp_path / node)
        await back_up(await open_writer(opened, CLUSTER), MANY[:3], 10, policy=node)

    await asyncio.gather(*map(run, "abc"))
    chain = await read_chain(repository)
    assert (sorted(one.policy for one in chain.manifests), chain.damage) == (list("abc"), ())


async def test_trees_are_joined_when_their_key_ranges_are_disjoint(writer):
    trees = [(await back_up(writer, part, cut)).tree for cut, part in enumerate((MANY[30:], [], MANY[:30]), 1)]
    joined = await back_up(writer, [], 10, tree=await writer.join(["", *trees]))
    assert await contents(await Reader(writer.repository).view(joined)) == MANY
    assert (joined.versions, joined.content_root) == (len(MANY), content_root(MANY))
    with pytest.raises(InvalidArgument, match="overlap"):
        await writer.join([joined.tree, trees[0]])


async def test_a_tree_is_refused_when_a_blob_was_never_put(writer):
    draft = writer.draft()
    await draft.add(MANY[:1])
    with pytest.raises(Conflict, match="blob_lacking"):
        await draft.save()


@pytest.mark.parametrize("folder", ["packs/", "pages/"])
@pytest.mark.parametrize("lost", [False, True])
async def test_only_a_base_is_taken_when_a_file_is_lost_or_condemned(writer, target, folder, lost):
    first, repository = await back_up(writer, MANY[:5], 10), writer.repository
    path = target.below(folder)[0]
    target.flip(path)
    await (target.delete(path) if lost else repository.mark_unusable(path))
    writer = await open_writer(repository, CLUSTER)
    with pytest.raises(Corrupt, match=path):
        await back_up(writer, [], 20, tree=first.tree)
    for manifest in (await back_up(writer, MANY[:5], 20), first):
        assert await contents(await Reader(repository).view(manifest)) == MANY[:5]


async def test_every_stamp_is_right_when_two_leaders_ship_the_same(writer):
    await back_up(writer, [], 10)
    history = [change(11 + n, version("k", b"%d" % n)) for n in range(6)]
    for after, last in [(0, 2), (0, 2), (0, 3), (4, 5), (2, 6), (0, 1)]:
        await ship(writer, after, 10 + last, history[after:last])
    for one in history:
        assert await contents(await Reader(writer.repository).view_at(one.stamp)) == [one.after]


async def test_a_stamp_is_refused_when_one_shard_does_not_cover_it(writer):
    await back_up(writer, [], 10, positions={1: 0, 2: 0})
    await back_up(writer, [], 15, positions={1: 0, 2: 0})
    await ship(writer, 0, 30, [change(25, version("k"))])
    await ship(writer, 0, 20, shard=2)
    reader = Reader(writer.repository)
    assert (await reader.view_at()).stamp == 20
    await back_up(writer, [], 50, hold=2)
    assert [(one.first, one.last) for one in await reader.list_restore_windows()] == [(10, 20), (50, 50)]
    assert [(one.after, one.before) for one in await reader.gaps()] == [(20, 50)]
    for stamp in (9, 21, 49, 51):
        with pytest.raises(NotFound, match="not_covered"):
            await reader.view_at(stamp)


async def test_the_printed_end_of_a_window_can_be_restored(writer):
    await back_up(writer, [], stamp_from_unix_ms(10))
    await ship(writer, 0, stamp_from_unix_ms(20))
    await back_up(writer, [], stamp_from_unix_ms(50), hold=2)
    reader = Reader(writer.repository)
    for end in (20, 50):
        assert (await reader.view_at(parse_at(format_stamp_time(stamp_from_unix_ms(end))))).stamp == stamp_from_unix_ms(
            end
        )
        with pytest.raises(NotFound, match="not_covered") as refusal:
            await reader.view_at(parse_at(format_stamp_time(stamp_from_unix_ms(end + 1))))
        assert "--at latest" in refusal.value.hint


def test_the_content_root_stays_when_only_names_of_blobs_and_wrapping_change():
    (block,), one = MANY[0].blocks, MANY[0]
    moved = replace(one, blocks=(replace(block, blob=b"other"),), content=replace(one.content, sealing=b"other"))
    assert content_root([moved]) == content_root([one]) != content_root([replace(one, blocks=MANY[1].blocks)])


def test_the_format_of_rows_is_revisited_when_a_version_gets_another_field():
    saved = [{field.name for field in fields(kind)} for kind in (SavedVersion, Content, SavedBlock)]
    assert [len(names - {"damage", "may_be_outdated"}) for names in saved] == [5, 9, 8]  # only readers set those two
