"""The key of a deleted bucket stays until the archive has its versions, and no longer."""

from typing import Any

import pytest

from dwd.base.errors import Unavailable
from dwd.base.ids import Stamp, stamp_from_unix_ms
from dwd.features.backup.capture import deleted_buckets
from dwd.features.backup.capture.copier import Copier
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.capture.sweeper import HoldSweeper
from dwd.features.backup.catalogue.entries import policies
from dwd.objects.bodies import GivenBody
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import USER, later
from tests.unit.features.backup.maintenance.conftest import Keep


@pytest.fixture(autouse=True)
async def archiving(keep: Keep) -> None:
    await keep.retain(continuous=True)
    await keep.back_up("a")


async def come_and_go(keep: Keep, data: bytes = b"bytes") -> Stamp:
    """Returns a time at which the bucket held the data."""
    objects = keep.node.node.service
    await objects.create_bucket(USER, "brief", encryption=Encryption(mode=EncryptionMode.CLUSTER), deadline=soon())
    await objects.put(USER, "brief", "k", GivenBody(data), headers=ObjectHeaders(), deadline=soon())
    await later()
    keep.states[stamp := stamp_from_unix_ms(CLOCK.unix_ms())] = {**keep.held, "k": data}
    await later()
    await objects.delete(USER, "brief", "k", deadline=soon())
    await objects.delete_bucket(USER, "brief", deadline=soon())
    return stamp


async def keys_after_sweep(keep: Keep) -> int:
    await HoldSweeper(keep.parts).work()
    return len(keep.parts.meta.view.records("backup.deleted_key/"))


async def test_archive_has_the_bytes_when_buckets_of_one_name_came_and_went_unseen(keep: Keep) -> None:
    for data in (b"inline", b"block" * 4_000):
        await come_and_go(keep, data)
    kept = await keys_after_sweep(keep)
    await keep.ship("b")
    assert (await policy_cursors(keep.parts).find("p")).value.loss is None
    assert await keep.restorable() == list(keep.states)
    assert (kept, await keys_after_sweep(keep)) == (2, 0)


async def test_key_goes_with_the_policy(keep: Keep) -> None:
    await come_and_go(keep)
    await policies(keep.parts).remove("p")
    assert await keys_after_sweep(keep) == 0


async def test_deletion_waits_for_the_archive_when_too_many_keys_are_kept(keep: Keep, monkeypatch: Any) -> None:
    monkeypatch.setattr("dwd.features.backup.capture.deleted_buckets.KEYS_MAX", 1)
    await come_and_go(keep)
    with pytest.raises(Unavailable, match="dwctl backup status"):
        await come_and_go(keep)
    await keep.ship("b")
    await keep.put("c")
    await keep.node.node.service.delete_bucket(USER, "brief", deadline=soon())


async def test_former_leader_reports_no_loss_when_the_key_went_while_it_stalled(keep: Keep, monkeypatch: Any) -> None:
    saved = Copier.saved

    async def overtaken(*arguments: Any) -> Any:
        monkeypatch.setattr(Copier, "saved", saved)
        changes = await saved(*arguments)
        await keep.ship("c")
        assert await keys_after_sweep(keep) == 0
        return [*await saved(arguments[0], arguments[1][:1]), *changes[1:]]

    await come_and_go(keep)
    monkeypatch.setattr(Copier, "saved", overtaken)
    await keep.ship("b")
    assert (await policy_cursors(keep.parts).find("p")).value.loss is None


@pytest.mark.usefixtures("no_trash")
async def test_archive_goes_on_when_the_key_is_gone(keep: Keep) -> None:
    del keep.states[await come_and_go(keep)]
    await deleted_buckets.deleted_keys(keep.parts).records.trim(0)
    await keep.ship("b")
    assert await keep.restorable() == list(keep.states)
    assert "brief/'k'" in (await policy_cursors(keep.parts).find("p")).value.loss.names
