"""Access reviews on a real control, which begins with the operator `operator` and the user `u`."""

import asyncio
import json
from functools import partial
from typing import Any
from unittest.mock import Mock

import pytest

from dwd.api.admin import scopes
from dwd.base.errors import Conflict, DwError, Unavailable
from dwd.base.formats.compliance import Framework, NotRefused, Scope, State
from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import DAY_MS, DAY_SECONDS
from dwd.features.compliance.enforcement.core.grants import Grant, GrantRole, Purpose
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.reports import reviews as keeping
from dwd.features.compliance.reports.core.reviews import Stage
from dwd.features.compliance.reports.holders import Holders
from dwd.features.compliance.reports.reviews import Reviews, ReviewWatch
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import (
    AddOperator,
    CreateAccessKey,
    CreateApiToken,
    CreateBucket,
    CreateUser,
    DeleteUser,
)
from dwd.meta.core.control.queries import ListUsers
from dwd.meta.core.control.rows import Role, TokenRole
from dwd.meta.records import Records
from dwd.net.keys.keyring import new_keyring
from dwd.objects.access.stored_format import POLICY
from tests.support.fakes.iam import iam_world, share
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.meta_nodes import CLUSTER, soon

SCOPE = Scope(framework=Framework.SOC2)


class Desk:
    def __init__(self, meta: MetaClient, clock: ManualClock, iter_object_rules: Any = None) -> None:
        self.meta, self.clock, self.trail = meta, clock, MemoryAuditLog()
        self.access = GrantStore(meta=meta, clock=clock, ring=new_keyring())
        holders = Holders(meta, clock, self.access, partial(scopes.scope_of, meta.view), iter_object_rules)
        self.reviews = Reviews(meta, clock, self.trail, holders)
        self.watch = ReviewWatch(self.reviews, meta, clock, CLUSTER)

    async def do(self, *commands: Any) -> None:
        for command in commands:
            await self.meta.control(command, deadline=soon())

    async def attest(self, *holders: str) -> None:
        await self.reviews.attest(frozenset(holders), note="", by="ann")

    async def expire(self, *holders: str) -> None:
        await self.reviews.expire(frozenset(holders), note="", by="ann")

    async def after(self, days: int) -> None:
        self.clock.advance(days * DAY_SECONDS)
        await self.reviews.history()  # brings this node's copy up to date
        await self.watch.work()

    async def decisions(self) -> dict[str, str]:
        return {one.holder: one.decision for one in (await self.reviews.get_with_entries("r1"))[1]}

    async def in_force(self) -> set[str]:
        return {one.holder for one in await self.reviews.holders.list_accounts()}

    async def state(self) -> State:
        await self.reviews.history()
        finding = await self.watch.probe(SCOPE)
        return finding.state if finding else State.ENFORCED


@pytest.fixture
async def desk(meta: MetaClient, clock: ManualClock, monkeypatch: pytest.MonkeyPatch) -> Desk:
    monkeypatch.setattr(keeping, "PAGE_ENTRIES", 2)
    made, end = Desk(meta, clock), clock.unix_ms() + 900 * DAY_MS
    await made.do(
        CreateUser(name="root", admin=True),
        CreateUser(name="alice", admin=False),
        AddOperator(name="bob", role=Role.ADMIN, key=bytes(32), expires_unix_ms=end, added_by="", replace=False),
        CreateApiToken(
            token="t1",
            name="ci",
            role=TokenRole.ADMIN,
            user="",
            scopes=(),
            digest=bytes(32),
            expires_unix_ms=end,
            created_by="",
        ),
    )
    return made


async def test_what_nobody_attests_expires_when_the_review_is_due(desk: Desk) -> None:
    everybody, kept = await desk.in_force(), {"operator/bob", "user/root"}
    assert await desk.state() is State.NOT_ASSESSED
    await desk.reviews.open(0, by="ann")
    await desk.attest(*kept)
    await desk.do(CreateUser(name="newcomer", admin=False))
    await desk.after(13)
    assert await desk.in_force() == everybody | {"user/newcomer"}
    await desk.after(1)
    assert await desk.in_force() == kept | {"user/newcomer"}
    assert {act.target for act in desk.trail.acts} == everybody - kept >= {"token/t1", "operator/operator"}
    assert await desk.state() is State.ENFORCED
    await desk.after(91)
    assert await desk.state() is State.VIOLATED


async def test_last_admins_are_spared_and_the_check_says_so_until_one_is_attested(desk: Desk) -> None:
    admins = {one.holder for one in await desk.reviews.holders.list_accounts() if one.admin}
    await desk.reviews.open(0, by="ann")
    await desk.attest("token/t1")
    await desk.after(14)
    assert await desk.in_force() == admins | {"token/t1"}
    assert await desk.state() is State.VIOLATED
    position = desk.meta.position(CONTROL_GROUP)
    await desk.after(1)
    assert desk.meta.position(CONTROL_GROUP) == position
    await desk.attest("operator/bob", "user/root")
    await desk.after(0)
    assert await desk.in_force() == {"operator/bob", "user/root", "token/t1"}
    assert await desk.state() is State.ENFORCED


async def test_bad_decisions_are_refused_and_change_nothing(desk: Desk) -> None:
    await desk.reviews.open(0, by="ann")
    await desk.attest("user/alice")
    await desk.expire("token/t1")
    before = await desk.decisions(), await desk.in_force()
    for code, attempt in (
        ("review.spared", desk.expire("operator/operator", "operator/bob")),
        ("review.no_holder", desk.expire("operator/bob", "bob")),
        ("review.decided", desk.expire("user/alice")),
        ("review.decided", desk.attest("token/t1")),
        ("review.open", desk.reviews.open(0, by="ann")),
        ("review.due", desk.reviews.open(-1, by="ann")),
        ("review.not_found", desk.reviews.get_with_entries("r2")),
    ):
        with pytest.raises(DwError) as refused:
            await attempt
        assert refused.value.code == code
    assert (await desk.decisions(), await desk.in_force()) == before


async def test_later_user_of_the_same_name_does_not_expire(desk: Desk) -> None:
    await desk.reviews.open(0, by="ann")
    await desk.do(DeleteUser(name="alice"), CreateUser(name="alice", admin=False))
    await desk.after(14)
    assert (await desk.decisions())["user/alice"] == "gone"
    assert "user/alice" in await desk.in_force()


async def test_nothing_expires_of_a_cancelled_review(desk: Desk) -> None:
    everybody = await desk.in_force()
    await desk.reviews.open(0, by="ann")
    assert (await desk.reviews.cancel(by="ann")).stage is Stage.CANCELLED
    await desk.after(14)
    assert (await desk.in_force(), await desk.state()) == (everybody, State.NOT_ASSESSED)


async def test_expiry_that_was_broken_off_is_finished(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(_: object) -> None:
        raise Unavailable("test.down", "control has no leader")

    await desk.reviews.open(0, by="ann")
    with monkeypatch.context() as patch:
        patch.setattr(desk.reviews.holders, "end", fail)
        with pytest.raises(Unavailable):
            await desk.expire("user/alice")
    await desk.attest()
    assert "user/alice" not in await desk.in_force()
    assert await desk.state() is State.ENFORCED


async def test_attestation_that_an_expiry_overtakes_does_not_count(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    update = Records.update

    async def overtaken(*arguments: Any) -> Any:
        monkeypatch.setattr(Records, "update", update)
        await desk.expire("user/alice")
        return await update(*arguments)

    await desk.reviews.open(0, by="ann")
    monkeypatch.setattr(Records, "update", overtaken)
    await desk.attest("user/alice")
    assert (await desk.decisions())["user/alice"] == "expired"


async def test_list_tells_what_buckets_allow_whom(desk: Desk) -> None:
    statements = [
        {"Effect": effect, "Principal": who, "Action": action, "Resource": "arn:aws:s3:::charts/*"}
        for effect, who, action in (
            ("Allow", {"AWS": "alice"}, "s3:PutObject"),
            ("Deny", {"AWS": "alice"}, "s3:DeleteObject"),
            ("Allow", "*", "s3:GetObject"),
        )
    ]
    await desk.do(CreateBucket(name="charts", owner="root", profile="auto"))
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()
    await desk.meta.set_bucket_document("charts", POLICY, policy, fenced=False, deadline=soon())
    await desk.do(CreateAccessKey(access_key="K1", user="alice", sealed_secret=b"s"))
    await desk.access.assign("K1", "dr.ann", None, by="")
    role, purpose = GrantRole.READER, Purpose.TREATMENT
    spec = Grant(id="", bucket="charts", bucket_created=0, person="dr.ann", role=role, purpose=purpose)
    await desk.access.grant(spec, 0)
    rights = {one.holder: one.rights for one in await desk.reviews.holders.list_all_access()}
    assert rights["user/root"] == ("admin of all buckets", "owns charts")
    assert rights["user/alice"] == (
        "policy _own-buckets",
        "charts: s3:PutObject via bucket policy",
        "assigned to dr.ann",
        "charts/: reader for treatment via grant",
        "key K1",
    )
    assert rights["everyone"] == ("charts: s3:GetObject via bucket policy",)


async def test_review_counts_the_objects_and_links_that_give_access(tmp_path) -> None:
    async with iam_world(tmp_path) as world:
        owner, _ = await world.key("owner"), await world.user("ann")
        await owner.call("delete_public_access_block", Bucket="one")
        await owner.call("delete_bucket_ownership_controls", Bucket="one")
        await owner.call("put_object_acl", Bucket="one", Key="a/k", GrantReadACP="id=ann")
        for key in ("c", "d"):
            await owner.call("put_object", Bucket="one", Key=key, ACL="public-read")
        await share(world, "two", "a/k")
        desk = Desk(world.node.meta, world.clock, world.node.service.access.iter_object_rules)
        await desk.reviews.open(0, by="ann")
        rights = {entry.holder: entry.rights for entry in (await desk.reviews.get_with_entries("r1"))[1]}
        assert rights["everyone"] == ("one: READ via the ACL of 2 objects", "two: read via 1 link")
        assert "one: READ_ACP via the ACL of 1 object" in rights["user/ann"]


async def test_only_opening_reads_objects_and_it_names_the_buckets_of_other_regions(tmp_path) -> None:
    scan = Mock(side_effect=Conflict("geo.bucket_elsewhere", "it is stored in us", regions="us"))
    async with iam_world(tmp_path) as world:
        await (await world.key("owner")).call("delete_bucket_ownership_controls", Bucket="one")
        desk = Desk(world.node.meta, world.clock, scan)
        everyone = (await desk.reviews.holders.list_all_access())[-1]
        assert everyone.rights == ("one: objects' ACLs are not listed until a review is opened",)
        scan.assert_not_called()
        await desk.reviews.open(0, by="ann")
        everyone = (await desk.reviews.get_with_entries("r1"))[1][-1]
        assert everyone.rights == ("one: objects' ACLs belong to a review in us",)
        await desk.reviews.cancel(by="ann")
        scan.side_effect = Unavailable("restore.not_here_yet", "it is being restored")
        with pytest.raises(Unavailable):
            await desk.reviews.open(0, by="ann")


async def test_review_keeps_every_right_of_a_holder_with_many(desk: Desk, monkeypatch) -> None:
    monkeypatch.setattr(keeping, "ENTRY_RIGHTS_BYTES", 100)
    monkeypatch.setattr(keeping, "PAGE_RIGHTS_BYTES", 60)
    await desk.do(*(CreateBucket(name=f"bucket-{number}", owner="alice", profile="auto") for number in range(45)))
    live = await desk.reviews.holders.list_all_access()
    await desk.reviews.open(0, by="ann")
    assert (await desk.reviews.get_with_entries("r1"))[1] == live
    _, (alice,) = await desk.reviews.attest(frozenset({"user/alice"}), note="", by="ann")
    assert sum("bucket-" in right for right in alice.rights) == 45


async def test_list_tells_the_buckets_to_which_an_operator_is_confined(desk: Desk) -> None:
    key = b"k" * 32
    kept = Records(scopes.KIND, scopes.Scope, meta=desk.meta, clock=desk.clock)
    await kept.put(f"tom/{key.hex()}", scopes.Scope(buckets=("charts", "team-*")))
    await desk.do(AddOperator(name="tom", role=Role.OPERATOR, key=key, expires_unix_ms=0, added_by="x"))
    rights = {one.holder: one.rights for one in await desk.reviews.holders.list_all_access()}
    assert rights["operator/tom"] == ("role operator", "restricted to charts", "restricted to team-*")


async def test_self_test_lets_a_canary_expire_and_leaves_nothing(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    users = await desk.meta.read(ListUsers(), deadline=soon())
    assert "was disabled" in await desk.watch.self_test(SCOPE)
    monkeypatch.setattr(desk.reviews.holders, "end", lambda _: asyncio.sleep(0))
    with pytest.raises(NotRefused):
        await desk.watch.self_test(SCOPE)
    assert await desk.meta.read(ListUsers(), deadline=soon()) == users
