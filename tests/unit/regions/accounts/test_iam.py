"""Policies, limited keys and sessions between regions."""

import json
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from dwd.api.admin import deleted_keys, users
from dwd.api.admin.kinds.users import KeyEntry, KeyHandler
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.api.console.user_site import keys as own_keys
from dwd.api.rest.authentication import Authenticator, ControlTokens
from dwd.base.errors import (
    Conflict,
    InvalidArgument,
    SafetyRefused,
    Unauthenticated,
    Unavailable,
)
from dwd.base.ids import CONTROL_GROUP
from dwd.base.work import run_to_completion
from dwd.meta.core.control.commands import DeleteAccessKey
from dwd.meta.core.control.iam.details import IAM_API
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.iam.regions import LIMITED
from dwd.meta.core.control.replication.commands import ListAccounts, MergeAccount
from dwd.meta.core.control.settings.commands import SettingEdit
from dwd.meta.core.versions import NEWEST
from dwd.objects.access.facts import RequestFacts
from dwd.objects.iam.directory import store_directory
from dwd.objects.iam.generations import list_generations
from dwd.objects.iam.issuer import SessionIssuer, ensure_sealing_key
from dwd.objects.iam.sessions import SessionRequest
from dwd.objects.iam.stand_in import SET_MARKER, mark_new_store, stands_in_for_minio
from dwd.regions.accounts import sender
from dwd.regions.membership import enrolment as enrolment_module
from dwd.regions.membership.core import config_changes
from dwd.regions.membership.enrolment import Application, Enrolment
from dwd.regions.membership.messages import Acceptance, IamName
from dwd.regions.membership.namesakes import is_empty, list_iam_names, plan_merges
from dwd.runtime.clock import SystemClock
from tests.support.fakes.iam import DENIED, OK, Client, oidc_provider, policy, serving
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.regions import BUCKET, federation, later
from tests.support.fakes.waiting import until

pytestmark = pytest.mark.slow

USER = "u"


@pytest.fixture
async def regions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(sender, "RETRY_SECONDS", 0.05)
    monkeypatch.setattr(sender.AccountSender, "idle_seconds", 0.05)
    async with (
        federation(tmp_path, "eu", "us") as both,
        serving(both.sites[0].node) as eu,
        serving(both.sites[1].node) as us,
    ):
        yield both, eu, us


async def test_session_and_limited_key_hold_in_the_other_region(regions) -> None:
    both, eu, us = regions
    await eu.admin("CreateIamRole", name="etl", policies=["writeonly"], users=[USER])
    key = await eu.key(USER, id="limited", secret="long enough", policy=policy(("Allow", "*", f"{BUCKET}/in/*")))
    found = (await key.call("assume_role", RoleArn="arn:aws:iam:::role/etl", RoleSessionName="s1"))["Credentials"]
    await both.converge()
    session = Client(us, found["AccessKeyId"], found["SecretAccessKey"], found["SessionToken"])
    for one in (session, Client(us, "limited", "long enough")):
        assert [await one.put(f"{BUCKET}/{key}") for key in ("in/k", "out/k")] == [OK, DENIED]
    await eu.admin("SetIamRole", name="etl", revoke_sessions=True)
    await both.converge()
    assert await session.put(f"{BUCKET}/in/k") == "InvalidToken"
    accounts = (await us.context.meta.read(ListAccounts(after=0, revoked=True), deadline=soon())).accounts
    assert [one.notes.values("disabled") for one in accounts if one.name == "limited"] == [(LIMITED,)]


async def test_policy_that_was_deleted_while_it_was_attached_elsewhere_denies_all(regions) -> None:
    both, eu, us = regions
    key = await eu.key(USER)
    await eu.admin("PutIamPolicy", name="guard", document=policy(("Deny", "DeleteObject", "*")))
    await both.converge()
    both.wires.cut("eu", "us")
    await eu.admin("AttachIamPolicy", name="guard", users=[USER])
    await us.admin("DeleteIamPolicy", name="guard")
    await us.admin("AttachIamPolicy", name="readonly", users=[USER])
    both.wires.heal()
    await both.converge()
    assert Entity.POLICY.list_referenced(us.context.meta.view.iam_attributes(Entity.USER, USER)) == [
        "guard",
        "readonly",
    ]
    assert await key.put(f"{BUCKET}/k") == DENIED
    await eu.admin("DetachIamPolicy", name="guard", users=[USER])
    assert await key.put(f"{BUCKET}/k") == OK


async def test_id_that_two_regions_import_gets_the_later_secret(regions) -> None:
    both, eu, us = regions
    await both.converge()
    both.wires.cut("eu", "us")
    await us.key(USER, id="app", secret="the old secret")
    await later()
    await eu.key(USER, id="app", secret="the new secret")
    both.wires.heal()
    await both.converge()
    found = [await Client(us, "app", secret).put(f"{BUCKET}/k") for secret in ("the old secret", "the new secret")]
    assert found == ["SignatureDoesNotMatch", OK]
    both.wires.cut("eu", "us")
    await eu.admin("DeleteAccessKey", id="app")
    await eu.key(USER, id="app", secret="rotated unseen")
    both.wires.heal()
    await both.converge()
    found = [await Client(us, "app", secret).put(f"{BUCKET}/k") for secret in ("the new secret", "rotated unseen")]
    assert found == ["SignatureDoesNotMatch", OK]


async def test_file_leaves_a_key_deleted_when_an_earlier_release_deleted_it(regions) -> None:
    both, eu, us = regions
    await eu.key(USER, id="app", secret="long enough")
    await eu.node.meta.control(DeleteAccessKey(access_key="app"), deadline=soon())
    await both.converge()
    assert KeyHandler(us.context).drop_revoked("app", KeyEntry(user=USER, secret="long enough"), None) is None


async def test_limited_key_is_never_unlimited_in_a_region_that_upgrades_later(tmp_path: Path, monkeypatch) -> None:
    def node(root: Path, **options: object):
        return object_node(root, version=18 if root.name == "us" else 19, **options)

    monkeypatch.setattr("tests.support.fakes.regions.object_node", node)
    monkeypatch.setattr("dwd.node.regions.OLDEST_SERVED", 18)  # builds the state that an old release has left
    monkeypatch.setattr("dwd.regions.accounts.receiver.AccountReceiver._reapply_protections", AsyncMock())
    async with (
        federation(tmp_path, "eu", "us") as both,
        serving(both.sites[0].node) as eu,
        serving(both.sites[1].node) as us,
    ):
        await eu.key(USER, id="limited", secret="long enough", policy=policy(("Allow", "*", f"{BUCKET}/in/*")))
        key, meta = Client(us, "limited", "long enough"), us.node.meta
        await until(lambda: meta.view.access_key("limited").key, "the key's arrival")
        assert await key.put(f"{BUCKET}/in/k") == "InvalidAccessKeyId"
        await meta.set_version(CONTROL_GROUP, 19, deadline=soon())
        accounts = (await meta.read(ListAccounts(after=0, revoked=False), deadline=soon())).accounts
        (user,) = (one for one in accounts if one.name == USER)
        await meta.control(MergeAccount(account=user), deadline=soon())
        await meta.refresh_view(deadline=soon())
        assert [await key.put(f"{BUCKET}/{one}") for one in ("in/k", "out/k")] == [OK, DENIED]


@pytest.mark.parametrize("change", ["audience", "issuer", "keys", "deletion", "unseen deletion"])
async def test_operators_are_signed_out_for_good_when_another_region_replaces_the_provider(regions, change) -> None:
    both, eu, us = regions
    sign_on, words = SingleSignOn(us.context), {}
    authenticator = Authenticator(ControlTokens(us.node.meta.view, us.node.meta.freshness), us.clock)

    async def is_signed_in(name: str) -> bool:
        try:
            return bool(await authenticator.identify(*words[name], RequestFacts()))
        except Unauthenticated:
            return False

    async with oidc_provider() as provider, oidc_provider() as other:
        settings = {"issuer": provider.issuer, "audiences": ["dwd"], "seen_sha256": "*"}
        for name in ("corp", "corp2"):
            await eu.admin("PutOidcProvider", name=name, **settings)
            await both.converge()
            await us.admin("SetSignOn", name=name, client_id="dwd", rules=["admin:sub=*"])
            row, word = await sign_on.sign_in(sign_on.provider(name), provider.claims())
            words[name] = row.token, word
        changed = {
            "audience": {"audiences": ["other"]},
            "issuer": {"issuer": other.issuer},
            "keys": {"key_set": json.dumps({"keys": [other.public]})},
        }
        if change == "unseen deletion":
            both.wires.cut("eu", "us")
            await eu.admin("DeleteOidcProvider", name="corp")
            await eu.admin("PutOidcProvider", name="corp", **settings)
            both.wires.heal()
        elif change in changed:
            await eu.admin("PutOidcProvider", name="corp", **settings | changed[change])
        else:
            await eu.admin("DeleteOidcProvider", name="corp")
        await both.converge()
        await eu.admin("PutOidcProvider", name="corp", **settings)
        await both.converge()
    await us.node.meta.refresh_view(deadline=soon())
    left = ["corp", "corp2"] if change == "audience" else ["corp2"]
    assert ([name for name in words if await is_signed_in(name)], list(sign_on.providers())) == (left, left)


async def test_pruned_disabled_key_stays_disabled_in_another_region(regions) -> None:
    both, eu, us = regions
    await eu.key(USER, id="app", secret="long enough")
    await eu.admin("SetAccessKey", id="app", enabled=False)
    await eu.admin("DeleteAccessKey", id="app", pruned=True)
    await both.converge()
    handler = KeyHandler(us.context)
    handler.may_call = lambda _: True
    assert not await handler.read()
    wanted = handler.drop_revoked("app", KeyEntry(user=USER, secret="long enough"), None)
    for call in await handler.plan_put("app", handler.normalize("app", wanted, None), None):
        await us.admin(call.method.removeprefix("Admin/"), **call.fields)
    await both.converge()
    assert [(await KeyHandler(each.context).read())["app"].enabled for each in (eu, us)] == [False, False]


async def test_revocations_reach_another_region_in_a_bounded_number_of_accounts(regions) -> None:
    both, eu, us = regions
    counts, handler = set(), KeyHandler(us.context)
    handler.may_call = lambda _: True
    for number in range(3):
        await eu.key(USER, id="app", secret=f"secret {number}")
        await eu.admin("DeleteAccessKey", id="app")
        await both.converge()
        counts.add(len((await us.node.meta.read(ListAccounts(after=0, revoked=True), deadline=soon())).accounts))
    assert len(counts) == 1
    for method, fields in (("DeleteAccessKey", {}), ("SetAccessKey", {"enabled": True})):
        with pytest.raises(InvalidArgument):
            await us.admin(method, id="deleted/key/0123", **fields)
    assert handler.count_revocations("app") == 3
    entries = (KeyEntry(user=USER, secret=f"secret {number}") for number in range(4))
    assert [handler.drop_revoked("app", entry, None) is None for entry in entries] == [True, True, True, False]


async def test_ending_all_sessions_keeps_the_digest_keys_of_both_regions(regions) -> None:
    both, eu, us = regions
    both.wires.cut("eu", "us")
    for name, site in (("app-eu", eu), ("app-us", us)):
        await site.key(USER, id=name, secret="leaked secret")
        await site.admin("DeleteAccessKey", id=name)
    both.wires.heal()
    await both.converge()
    sealing = await ensure_sealing_key(us.node.meta, us.context.keyring(), soon())
    assert [key.access_key for key in (await users.read_user(us.context, "_sts")).keys] == [sealing.id]
    await us.admin("DeleteAccessKey", id=sealing.id)
    await us.admin("DeleteUser", name="_sts")
    await both.converge()
    for name, site in (("app-eu", us), ("app-us", eu)):
        view, ring = site.node.meta.view, site.context.keyring()
        assert deleted_keys.is_revoked(view, ring, name, "leaked secret")
        assert not deleted_keys.is_revoked(view, ring, name, "fresh secret")


async def test_stand_in_for_minio_and_ordinary_cluster_exclude_each_other(regions) -> None:
    both, eu, _ = regions
    enrolment, other = both.sites[0].parts.enrolment, both.sites[1].region
    ordinary = Application(
        cluster=other.cluster,
        endpoints=(),
        authorities=other.authorities,
        has_buckets=False,
        version=NEWEST,
        lists_names=True,
    )
    with pytest.raises(SafetyRefused, match="only the joining"):
        await enrolment.admit("token", replace(ordinary, as_minio=True))
    await eu.context.meta.control(SET_MARKER, deadline=soon())
    with pytest.raises(SafetyRefused, match="only the inviting"):
        await enrolment.admit("token", ordinary)


@pytest.mark.parametrize("as_minio", [True, False])
async def test_empty_cluster_takes_the_meaning_of_the_inviting_region(tmp_path, monkeypatch, as_minio) -> None:
    settings = (SettingEdit(key="trash.period", value="1d"),)

    async def admit(_token, application, *_, **__):
        assert (application.is_empty, application.as_minio) == (True, not as_minio)
        return Acceptance(charter=b"", as_minio=as_minio, settings=settings)

    monkeypatch.setattr(enrolment_module, "decode_token", Mock())
    monkeypatch.setattr(enrolment_module, "send_join_request", admit)
    monkeypatch.setattr(Enrolment, "_read_authorities", AsyncMock(return_value=""))
    async with object_node(tmp_path) as node, serving(node) as new:
        await new.admin("CreateUser", name="root", admin=True)
        await new.admin("DeleteUser", name=USER)
        if not as_minio:
            await mark_new_store(node.meta, SystemClock(), "root", deadline=soon())
        enrolment, take = Enrolment(cluster="c", meta=node.meta, paxos=AsyncMock(), clock=SystemClock()), AsyncMock()
        await enrolment.join("token", (), merged=(), take_settings=take, deadline=soon())
        await node.meta.refresh_view(deadline=soon())
        view = node.meta.view
        assert stands_in_for_minio(view) == as_minio
        assert view.iam_names(Entity.POLICY) == view.iam_names(Entity.USER, IAM_API) == []
        take.assert_awaited_once_with(settings)
        await new.admin("PutIamPolicy", name="own", document=policy(("Allow", "*", "c/*")))
        assert not is_empty(view, run_to_completion(list_iam_names(view)))


async def test_join_refuses_names_that_both_clusters_use_for_different_things(regions, tmp_path, monkeypatch) -> None:
    both, eu, _ = regions
    enrolment, other = both.sites[0].parts.enrolment, both.sites[1].region
    async with object_node(tmp_path / "new") as node, serving(node) as new:
        for site, bucket in ((eu, "a"), (new, "b")):
            await site.admin("CreateUser", name="root", admin=True)
            await site.admin("CreateUser", name="boss", admin=site is new)
            await site.admin("CreateUser", name=f"only-{bucket}")
            await site.admin("CreateIamGroup", name="staff")
            await site.admin("CreateIamRole", name="etl")
            await site.admin("PutIamPolicy", name="same", document=policy(("Allow", "*", "c/*")))
            await site.admin("PutIamPolicy", name="own", document=policy(("Allow", "*", f"{bucket}/*")))
        names = tuple(run_to_completion(list_iam_names(node.meta.view)))
    assert IamName(name="user/only-b", generations=(0, 1)) in names  # it has no buckets, and so no old grants
    old = Application(
        cluster=other.cluster, endpoints=(), authorities=other.authorities, has_buckets=False, version=NEWEST
    )
    application = replace(old, lists_names=True, names=names)
    change = AsyncMock(return_value=eu.node.meta.view.federation().charter)
    monkeypatch.setattr(type(enrolment.paxos), "change", change)
    monkeypatch.setattr(config_changes, "admit", lambda charter, **_: replace(charter, revision=charter.revision + 1))
    with pytest.raises(SafetyRefused, match="before 2"):
        await enrolment.admit("token", old)
    with pytest.raises(SafetyRefused, match=f"have group/staff, policy/own, role/etl, user/boss, user/{USER}, and"):
        await enrolment.admit("token", application)
    with pytest.raises(SafetyRefused, match="have policy/own, and"):
        await enrolment.admit("token", replace(application, merged=("user/*", "group/staff", "role/etl")))
    change.assert_not_awaited()
    await enrolment.admit("token", replace(application, merged=("*",)))
    change.assert_awaited_once()


async def test_join_keeps_the_keys_and_administrators_of_the_inviting_region(regions, tmp_path, monkeypatch) -> None:
    both, eu, _ = regions
    enrolment, other = both.sites[0].parts.enrolment, both.sites[1].region
    monkeypatch.setattr(config_changes, "admit", lambda charter, **_: replace(charter, revision=charter.revision + 1))
    monkeypatch.setattr(type(enrolment.paxos), "change", AsyncMock(return_value=eu.node.meta.view.federation().charter))
    async with object_node(tmp_path / "new") as node, serving(node) as new:
        for site, user in ((eu, "ann"), (new, "bob")):
            await site.admin("CreateUser", name="root", admin=True)
            await site.admin("CreateUser", name=user)
            for owner, key_id in (("root", "admin"), (user, "app"), (user, user)):
                await site.key(owner, id=key_id, secret=f"secret of {user}")
        await users.set_user(new.context, "root", enabled=False)
        names = tuple(run_to_completion(list_iam_names(node.meta.view)))
    application = Application(
        cluster=other.cluster,
        endpoints=(),
        authorities=other.authorities,
        has_buckets=False,
        version=NEWEST,
        lists_names=True,
        names=names,
        merged=(f"user/{USER}",),
    )
    with pytest.raises(SafetyRefused, match="have key/app, user/root, and"):
        await enrolment.admit("token", application)
    assert (await enrolment.admit("token", replace(application, merged=("*",)))).taken_keys == ("admin", "app")


async def test_join_refuses_to_replace_the_directory_of_the_inviting_region(regions) -> None:
    async def list_names_with_directory(site, settings):
        await store_directory(site.node.meta, site.context.clock, site.context.keyring(), settings, "password")
        return run_to_completion(list_iam_names(site.node.meta.view))

    _, eu, _ = regions
    own, joining = [await list_names_with_directory(eu, settings) for settings in ("ours", "theirs")]
    assert plan_merges(own, own, ("user/*", "key/*")) == []
    with pytest.raises(SafetyRefused, match="both clusters have ldap/directory,"):
        plan_merges(own, joining, ("user/*", "key/*"))


async def test_users_are_merged_only_after_the_vote_and_also_on_a_retry(regions, monkeypatch) -> None:
    both, eu, _ = regions
    enrolment, other, view = both.sites[0].parts.enrolment, both.sites[1].region, eu.node.meta.view
    await eu.admin("CreateUser", name="ann")
    application = Application(
        cluster=other.cluster,
        endpoints=(),
        authorities=other.authorities,
        has_buckets=True,
        version=NEWEST,
        lists_names=True,
        names=(IamName(name="user/ann", generations=(900,)),),
    )
    monkeypatch.setattr(type(enrolment.paxos), "change", AsyncMock(side_effect=Unavailable("test.vote", "no quorum")))
    monkeypatch.setattr(config_changes, "admit", lambda charter, **_: replace(charter, revision=charter.revision + 1))
    with pytest.raises(Unavailable):
        await enrolment.admit("token", replace(application, merged=("user/ann",)))
    await eu.node.meta.refresh_view(deadline=soon())
    assert list_generations(view, "ann") == [1]
    monkeypatch.setattr(config_changes, "admit", lambda charter, **_: charter)  # it was admitted after all
    await enrolment.admit("token", application)
    await eu.node.meta.refresh_view(deadline=soon())
    assert list_generations(view, "ann") == [900]


async def test_revoked_oidc_session_is_refused_everywhere_or_the_user_is_told(regions, monkeypatch) -> None:
    both, eu, us = regions
    eu.context.regions = both.sites[0].parts
    issuer, request = (
        SessionIssuer(eu.node.meta, eu.node.ring, eu.clock),
        SessionRequest(role_arn="arn:aws:iam:::role/r"),
    )
    async with oidc_provider() as provider:
        await eu.admin("PutOidcProvider", name="idp", issuer=provider.issuer, audiences=["dwd"])
        await eu.admin("CreateIamRole", name="r", policies=["writeonly"], provider="idp", claims=["sub=*"])
        ann, bob = [await issuer.issue_for_web_identity(provider.token(sub=sub), request) for sub in ("ann", "bob")]

        async def put(world, issued):
            return await Client(world, issued.access_key, issued.session.secret, issued.token).put(f"{BUCKET}/k")

        async def revoke(issued):
            view = MagicMock(services=Mock(node=eu.context), credential=issued)
            await own_keys.PAGE.actions["revoke-temporary"](view, {})

        await both.converge()
        assert await put(us, ann) == OK
        await revoke(ann)
        again = await issuer.issue_for_web_identity(provider.token(sub="ann"), request)
    await both.converge()
    assert [await put(us, issued) for issued in (ann, again, bob)] == ["InvalidToken", OK, OK]
    with monkeypatch.context() as patch:
        patch.setattr(eu.context.regions.links, "ask", AsyncMock(side_effect=Unavailable("geo.unreachable", "down")))
        with pytest.raises(Conflict, match="region that does not answer"):
            await revoke(again)
        assert [await put(world, again) for world in (eu, us)] == ["InvalidToken", OK]
    await both.converge()
    assert await put(us, again) == "InvalidToken"
