"""What another region says may be late or wrong. That must neither stop this one nor bring deleted things back."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.crdt.clock import dot_at
from dwd.base.crdt.notes import UNEDITED, edit_notes
from dwd.base.crdt.register import Register
from dwd.base.errors import PermissionDenied, Unavailable
from dwd.base.ids import RegionId, Stamp, stamp_from_unix_ms
from dwd.base.replication import REPLICATION
from dwd.base.versions import NULL_VERSION, Lock, LockMode
from dwd.meta.core.control.commands import CreateUser, DeleteUser
from dwd.meta.core.control.replication.commands import Account, AccountKind, ListAccounts, MergeAccount
from dwd.meta.core.shard.replication.rows import Content, ContentPart, Slot
from dwd.net.keys.access_keys import AccessKey, encrypt_secret
from dwd.regions.replication.messages import TAKEN, Acknowledgement, Offer, Offered
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, World, federation
from tests.support.fakes.virtual_time import EPOCH_MS

DOT = dot_at(stamp_from_unix_ms(EPOCH_MS), RegionId(2))
EMPTY = Content(size=0, etag="e", modified=DOT)
SOUND = Offered(slot=Slot(key="k", name=NULL_VERSION), register=Register(dot=DOT), vouched=DOT, content=EMPTY)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as made:
        yield made


async def offer(world: World, one: Offered, *, sender: int = 1, bucket: str = BUCKET) -> Acknowledgement:
    eu = world.sites[0]
    request = Offer(bucket=bucket, identity=eu.meta.view.shared_bucket_id(BUCKET), versions=(one,))
    return (await world.sites[sender].parts.links.ask(eu.region, request, deadline=soon())).acknowledgements[0]


async def test_version_is_refused_when_it_is_malformed_or_from_a_witness(world: World) -> None:
    for one in (
        replace(SOUND, register=Register(dot=Stamp(-5))),
        replace(SOUND, content=replace(EMPTY, parts=(ContentPart(size=0, checksum="two\nlines"),))),
        replace(SOUND, content=replace(EMPTY, lock=Lock(mode=LockMode.GOVERNANCE, until_unix_ms=-1))),
    ):
        assert "geo.malformed" in (await offer(world, one)).reason
    with pytest.raises(PermissionDenied, match=r"federation\.witness"):
        await offer(world, SOUND, sender=2)
    assert await offer(world, SOUND) == TAKEN


async def test_deletion_waits_when_its_bucket_is_yet_to_come(world: World) -> None:
    tombstone = replace(SOUND, register=Register(dot=DOT, deleted=True), content=None)
    with pytest.raises(Unavailable, match=r"geo\.bucket_unknown"):
        await offer(world, tombstone, bucket="coming")


async def test_other_buckets_travel_when_the_settings_of_one_cannot_be_read(world: World) -> None:
    eu, us, _ = world.sites
    await eu.objects.create_bucket(USER, "abc", deadline=soon())
    await eu.meta.set_bucket_document("abc", REPLICATION, b"of a later release", fenced=False, deadline=soon())
    await eu.put("k", b"x")
    await world.eventually(lambda: us.get("k"))


async def test_key_is_revoked_everywhere_when_it_goes_with_a_namesake_of_its_user(world: World) -> None:
    eu = world.sites[0]
    early = Account(kind=AccountKind.KEY, name="KEY", notes=edit_notes(UNEDITED, {"user": f"{DOT} ann"}, DOT))
    box = encrypt_secret(eu.node.ring, AccessKey(id="KEY", secret="s"))
    for command in (CreateUser(name="ann"), MergeAccount(account=early, box=box), DeleteUser(name="ann")):
        await eu.meta.control(command, deadline=soon())
    revoked = await eu.meta.read(ListAccounts(after=Stamp(0), revoked=True), deadline=soon())
    assert {one.name for one in revoked.accounts} == {"ann", "KEY"}
