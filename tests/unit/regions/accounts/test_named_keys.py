"""Named keys and their states reach every data region, which keeps its own key material."""

from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.keys import create_named_key
from dwd.base.errors import AlreadyExists, PermissionDenied
from dwd.meta.core.control.commands import CreateNamedKey, RewrapBoxes, SetNamedKeyState
from dwd.meta.core.control.replication import named_keys
from dwd.meta.core.control.rows import BoxChange, BoxKind, Standing
from dwd.net.keys.data_keys import NAMED_PURPOSE
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.regions.accounts.named_keys import deliver_key
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import Site, World, clusters, federation
from tests.support.fakes.waiting import until

KEY = "payroll"


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us") as regions:
        yield regions


async def create(site: Site) -> None:
    context: Any = SimpleNamespace(meta=site.meta, keyring=lambda: site.node.ring, deadline=soon)
    await create_named_key(context, KEY)


async def set_state(site: Site, standing: Standing) -> None:
    await site.meta.control(SetNamedKeyState(name=KEY, standing=standing), deadline=soon())


async def deliver(site: Site) -> str:
    return "\n".join(await deliver_key(site.meta, site.parts.links, KEY, deadline=soon()))


def read_state(site: Site) -> Standing | None:
    row = site.meta.view.named_key(KEY)
    return None if row is None else row.standing


def seal_vault_box(site: Site) -> bytes:
    return site.node.ring.for_purpose(NAMED_PURPOSE).seal(bytes(300), context=KEY.encode())


async def test_objects_are_served_and_blocked_in_both_regions(world: World) -> None:
    eu, us = world.sites
    await create(eu)
    await eu.put("may", b"1", encryption=Encryption(mode=EncryptionMode.NAMED_KEY, named_key=KEY))
    await world.converge()
    await create(us)
    with pytest.raises(AlreadyExists):
        await create(eu)
    assert await us.get("may") == b"1"

    await set_state(eu, Standing.DISABLED)
    assert not await deliver(eu)
    with pytest.raises(PermissionDenied, match="disabled"):
        await us.get("may")
    await set_state(us, Standing.ENABLED)
    assert not await deliver(us)
    assert await eu.get("may") == b"1"


async def test_disabling_wins_over_a_concurrent_enabling(world: World) -> None:
    eu, us = world.sites
    await create(eu)
    await deliver(eu)
    world.wires.cut("eu", "us")
    await set_state(eu, Standing.DISABLED)
    await set_state(us, Standing.ENABLED)
    assert "region us has not confirmed" in await deliver(eu)
    world.wires.heal()
    await deliver(us)
    await deliver(eu)
    assert read_state(eu) is read_state(us) is Standing.DISABLED


async def test_only_the_state_of_a_vault_key_is_replicated(world: World) -> None:
    eu, us = world.sites
    await eu.meta.control(CreateNamedKey(name=KEY, sealed_key=seal_vault_box(eu)), deadline=soon())
    await set_state(eu, Standing.DISABLED)
    assert "is missing in region us: run `dwctl keyring vault payroll" in await deliver(eu)
    await create(us)
    assert read_state(us) is Standing.DISABLED
    assert "not protected by Vault in region us" in await deliver(eu)
    old_box = us.meta.view.named_keys()[KEY].sealed_key
    move = BoxChange(kind=BoxKind.NAMED_KEY, name=KEY, old=old_box, new=seal_vault_box(us))
    await us.meta.control(RewrapBoxes(boxes=(move,)), deadline=soon())
    assert not await deliver(eu)
    assert us.meta.view.find_key_account(KEY).notes.values("material:2") == ("vault",)


async def test_earlier_keys_are_shared_after_the_upgrade(tmp_path: Path) -> None:
    async with clusters(tmp_path, "eu", "us") as regions:
        eu, us = regions.sites
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(named_keys, "VERSION", 1_000)
            await create(eu)
            await set_state(eu, Standing.DISABLED)
            assert not eu.meta.view.find_key_account(KEY).notes.seen
        await regions.federate()
        await until(lambda: read_state(us) is Standing.DISABLED)


@pytest.mark.parametrize("standing", [Standing.ENABLED, Standing.DISABLED])
async def test_sharing_keeps_the_states_of_earlier_keys_with_one_name(tmp_path: Path, standing: Standing) -> None:
    async with clusters(tmp_path, "eu", "us") as regions:
        eu, us = regions.sites
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(named_keys, "VERSION", 1_000)
            await create(eu)
            await create(us)
            await set_state(eu, Standing.DISABLED)
        await regions.federate()
        await until(lambda: bool(eu.meta.view.find_key_account(KEY).notes.values("material:2")))
        await until(lambda: bool(us.meta.view.find_key_account(KEY).notes.values("material:1")))
        assert (read_state(eu), read_state(us)) == (Standing.DISABLED, Standing.ENABLED)

        await set_state(us, standing)
        assert not await deliver(us)
        assert read_state(eu) is read_state(us) is standing
