"""The archive of a store with many users holds only the users that changed, and restores every state all the same."""

import pytest

from dwd.base.errors import Corrupt, Unavailable
from dwd.base.json_form import to_json
from dwd.features.backup.capture import archiver, flush
from dwd.features.backup.capture.archiver import Shipper
from dwd.features.backup.capture.control_drift import ControlDrift
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.control import snapshot_control
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.repository.archive import load_control
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.salvage import reader as salvage
from dwd.features.backup.repository.salvage.reader import SalvageReader
from dwd.meta.core.control.commands import CreateUser, DeleteUser
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.backup.maintenance.conftest import flip


class Archive:
    def __init__(self, keep):
        self.keep, self.dr, self.shipper, self.states = keep, keep.parts, None, {}

    async def read_cursor(self):
        return (await policy_cursors(self.dr).find("p")).value

    async def ship(self, *commands, last_backup=None):
        """Returns whether the newest control file holds only changes."""
        for command in commands:
            await self.dr.meta.control(command, deadline=soon())
        cursor = await self.read_cursor()
        self.shipper = self.shipper or Shipper(self.dr, "p", self.keep.policy, cursor)
        await self.shipper.archive_changes(last_backup or cursor.last.cut)
        _, stamp = await (await self.keep.reader()).latest()
        self.states[stamp] = to_json(await snapshot_control(self.dr, Scope()))
        return self.files()[-1].name.count("-") == 3

    def files(self):
        return [file for file in self.keep.files("archive") if file.parent.name == "control"]

    async def check(self, stamps):
        reader = await self.keep.reader()
        for stamp in stamps:
            assert await (await reader.view_at(stamp)).control() == self.states[stamp]


@pytest.fixture
async def archive(keep, monkeypatch):
    monkeypatch.setattr(archiver, "WHOLE_BYTES_MAX", 4_096)
    await keep.retain(last=1, continuous=True)
    for number in range(60):
        await keep.parts.meta.control(CreateUser(name=f"user-{number:02}"), deadline=soon())
    await keep.back_up("a")
    made = Archive(keep)
    assert not await made.ship()
    return made


@pytest.mark.slow
async def test_every_state_is_restored_and_counts_as_saved(archive):
    drift, kinds = ControlDrift(archive.dr, Scope()), []
    for number in range(12):
        kinds.append(await archive.ship(CreateUser(name=f"new-{number}"), DeleteUser(name=f"user-{3 * number:02}")))
        saved = (await archive.read_cursor()).control
        assert await drift.find_equal({saved}) == await ControlDrift(archive.dr, Scope()).find_equal({saved}) == {saved}
    assert kinds[:3] == [True] * 3
    assert False in kinds, "the changes must not grow for ever"
    assert b"user-59" not in await (await open_named_repo(archive.dr, "r")).load(
        str(archive.files()[1].relative_to(archive.keep.directory))
    )
    await archive.check(archive.states)
    await archive.dr.meta.control(CreateUser(name="unsaved"), deadline=soon())
    assert not await drift.find_equal({saved})


async def test_small_store_gets_whole_states(archive, monkeypatch):
    monkeypatch.setattr(archiver, "WHOLE_BYTES_MAX", 1 << 18)
    archive.shipper = None
    assert [await archive.ship(CreateUser(name=user)) for user in ("ann", "bob")] == [False, False]


@pytest.mark.slow
@pytest.mark.parametrize("is_shipped_first", [True, False])
async def test_prune_leaves_no_changes_without_their_base(archive, is_shipped_first):
    """The archiver has not yet heard of the newer backup, as during a run."""
    earlier, base = (await archive.read_cursor()).last.cut, archive.files()[0]
    cut = await archive.keep.back_up("b")
    if is_shipped_first:
        assert await archive.ship(CreateUser(name="ann"), last_backup=earlier)
    await archive.keep.done("backup.prune", repo="r")
    assert base.exists() == is_shipped_first
    assert not await archive.ship(CreateUser(name="bob"), last_backup=earlier)
    await archive.check(stamp for stamp in archive.states if stamp > cut)
    await archive.keep.back_up("c")
    assert not await archive.ship()
    await archive.keep.done("backup.prune", repo="r")
    assert len(archive.files()) == 1


@pytest.mark.parametrize("damage", [flip, lambda file: file.unlink(), lambda file: file.write_bytes(b"")])
async def test_damaged_base_is_reported_and_a_restore_takes_the_closest_state(archive, damage):
    assert await archive.ship(CreateUser(name="ann"))
    damage(base := archive.files()[0])
    with pytest.raises(Corrupt, match=base.name):
        await flush.require_restorable(archive.dr, "p")
    assert base.name in await archive.keep.failed("backup.verify", depth="content")
    view = await SalvageReader(await open_named_repo(archive.dr, "r")).view_at(max(archive.states))
    assert b"user-59" in await view.control()
    assert base.name in view.doubts[0]
    if damage is flip:
        archive.shipper._control_archiver._base.check_at -= archiver.CHECK_SECONDS
    assert not await archive.ship(CreateUser(name="bob"))
    await archive.check([max(archive.states)])


async def test_many_changes_to_a_damaged_base_do_not_hide_the_intact_state_before_it(archive, monkeypatch):
    monkeypatch.setattr(salvage, "SNAPSHOTS_TRIED_MAX", 4)
    assert await archive.ship(CreateUser(name="ann"))
    archive.shipper = None
    assert not await archive.ship(CreateUser(name="bob"))
    base = archive.files()[-1]
    for number in range(4):
        assert await archive.ship(CreateUser(name=f"new-{number}"))
    flip(base)
    view = await SalvageReader(await open_named_repo(archive.dr, "r")).view_at(max(archive.states))
    assert b'"ann"' in await view.control()


@pytest.mark.slow
async def test_changes_that_arrive_after_a_prune_still_have_their_base(archive, monkeypatch):
    earlier, late, store = (await archive.read_cursor()).last.cut, [], Repository.store_sealed
    await archive.keep.back_up("b")

    async def time_out_once(repository, path, sealed):
        if "/control/" in path and not late:
            late.extend((repository, path, sealed))
            raise Unavailable("repository.timeout", "timed out")
        return await store(repository, path, sealed)

    monkeypatch.setattr(Repository, "store_sealed", time_out_once)
    with pytest.raises(Unavailable):
        await archive.ship(CreateUser(name="ann"), last_backup=earlier)
    await archive.ship()
    await archive.keep.done("backup.prune", repo="r")
    await store(*late)
    assert b'"ann"' in await load_control(*late[:2])
    await archive.keep.done("backup.verify", repo="r", depth="content")


async def test_base_is_locked_for_as_long_as_the_changes_to_it(archive, monkeypatch):
    locked = []

    async def lock(_writer, paths, _stamp):
        locked.extend(paths)

    monkeypatch.setattr(archiver.Writer, "_apply_object_lock", lock)
    assert await archive.ship(CreateUser(name="ann"))
    assert {str(file.relative_to(archive.keep.directory)) for file in archive.files()} <= set(locked)
