"""Sessions from access keys and from OIDC tokens, as boto3 gets and uses them."""

import asyncio
import io
import json
import uuid
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import jwt
import pytest
from aiohttp import web
from botocore.exceptions import ClientError
from yarl import URL

from dwd.base.errors import DwError
from dwd.objects.iam import oidc
from tests.support.fakes.iam import DENIED, OK, Client, Provider, World, iam_world, oidc_provider, policy
from tests.support.fakes.meta_nodes import soon

ROLE = {"RoleArn": "arn:aws:iam::123456789012:role/etl", "RoleSessionName": "nightly"}
WEB = "assume_role_with_web_identity"


@pytest.fixture
async def provider() -> AsyncIterator[Provider]:
    async with oidc_provider() as made:
        yield made


@pytest.fixture
async def world(tmp_path: Path, provider: Provider) -> AsyncIterator[World]:
    """The role etl may read all objects. The user ann and the subjects app:* may assume it."""
    async with iam_world(tmp_path) as made:
        await made.admin("CreateUser", name="ann")
        await made.admin("PutOidcProvider", name="idp", issuer=provider.issuer, audiences=["dwd"])
        trust = {"users": ["ann"], "provider": "idp", "claims": ["sub=app:*"]}
        await made.admin("CreateIamRole", name="etl", policies=["readonly"], **trust)
        yield made


async def exchange(world: World, token: str) -> str:
    return await Client(world, "", "").code(WEB, **ROLE, WebIdentityToken=token)


async def test_session_has_the_rights_of_its_role_and_names_its_user(world: World) -> None:
    ann, owner = await world.key("ann"), await world.key("owner")
    session = await ann.session("assume_role", **ROLE)
    assert [await session.put("one/new"), await session.get("one/a/k")] == [DENIED, OK]
    assert (world.seen[-1].who, world.seen[-1].credential) == ("user/ann", ann.key)
    assert "role=etl name=nightly" in world.seen[-1].notes
    assert (await session.call("get_caller_identity"))["Arn"].endswith(":assumed-role/etl/nightly")
    assert await session.code("assume_role", **ROLE) == await owner.code("assume_role", **ROLE) == DENIED
    document = policy(("Allow", "PutObject", "one/*"), Principal={"AWS": "arn:aws:iam:::role/etl"})
    await owner.call("put_bucket_policy", Bucket="one", Policy=document)
    assert [await session.put("one/new"), await ann.put("one/new")] == [OK, DENIED]


async def test_session_policy_and_the_policy_of_the_key_never_widen(world: World) -> None:
    key = await world.key("ann", policy=policy(("Allow", "*", "*/a/*")))
    session = await key.session("assume_role", **ROLE, Policy=policy(("Allow", "*", "one/*")))
    assert [await session.get(one) for one in ("one/a/k", "one/b/k", "two/a/k")] == [OK, DENIED, DENIED]
    assert await session.put("one/a/k") == DENIED
    assert await key.code("assume_role", **ROLE, Policy="{}") == "MalformedPolicyDocument"
    assert await key.code("assume_role", **ROLE, PolicyArns=[{"arn": "arn:aws:iam::aws:policy/x"}]) == "ValidationError"
    assert await key.code("assume_role", **ROLE, DurationSeconds=3_601) == "ValidationError"


@pytest.mark.parametrize(
    ("method", "fields"),
    [
        ("SetIamRole", {"name": "etl", "revoke_sessions": True}),
        ("SetIamRole", {"name": "etl", "enabled": False}),
        ("SetIamRole", {"name": "etl", "remove_users": ["ann"]}),
        ("DeleteIamRole", {"name": "etl"}),
        ("SetUser", {"name": "ann", "enabled": False}),
        ("DeleteAccessKey", {"id": "anns-key"}),
    ],
)
async def test_session_ends_with_what_it_stems_from(world: World, method: str, fields: dict[str, object]) -> None:
    session = await (await world.key("ann", id="anns-key", secret="her first secret")).session("assume_role", **ROLE)
    assert await session.get("one/a/k") == OK
    await world.admin(method, **fields)
    if method == "DeleteAccessKey":
        await world.key("ann", id="anns-key", secret="her second secret")
    assert await session.get("one/a/k") == "InvalidToken"


async def test_session_signs_links_and_forms_until_it_expires(world: World) -> None:
    session = await (await world.key("owner")).session("get_session_token", DurationSeconds=900)
    link = session.of("s3").generate_presigned_url("get_object", {"Bucket": "one", "Key": "a/k"})
    form = session.of("s3").generate_presigned_post("one", "posted")
    async with aiohttp.ClientSession() as http:
        assert (await http.get(URL(link, encoded=True))).status == 200
        assert (await http.post(form["url"], data={**form["fields"], "file": io.BytesIO(b"x")})).status == 204
    world.clock.seconds = 901
    assert await session.get("one/a/k") == "ExpiredToken"


async def test_token_holds_only_whole_and_with_its_own_key(world: World) -> None:
    owner = await world.key("owner")
    one, other = [(await owner.call("get_session_token"))["Credentials"] for _ in range(2)]
    for token in (other["SessionToken"], one["SessionToken"][:-8] + "A" * 8, "%"):
        assert await Client(world, one["AccessKeyId"], one["SecretAccessKey"], token).get("one/a/k") == "InvalidToken"
    assert await Client(world, one["AccessKeyId"], one["SecretAccessKey"]).get("one/a/k") == "InvalidAccessKeyId"
    assert await Client(world, owner.key, "guessed").code("get_session_token") == "SignatureDoesNotMatch"


async def test_web_identity_brings_its_claims_and_writes_nothing(world: World, provider: Provider) -> None:
    await world.admin("PutIamPolicy", name="home", document=policy(("Allow", "PutObject", "one/${jwt:sub}/*")))
    await world.admin("AttachIamPolicy", name="home", roles=["etl"])
    before = world.context.meta.view.log_index()
    session = await Client(world, "", "").session(WEB, **ROLE, WebIdentityToken=provider.token())
    assert world.context.meta.view.log_index() == before
    assert [await session.put("one/app:etl/x"), await session.put("one/app:other/x")] == [OK, DENIED]
    assert world.seen[-1].who == "oidc/idp/app:etl"


async def test_bad_web_identity_token_gets_no_session(world: World, provider: Provider) -> None:
    stranger, kid = Provider(), {"kid": provider.public["kid"]}
    invalid = (
        provider.token(aud="another"),
        provider.token(aud=None),
        provider.token(iss="https://elsewhere.example"),
        provider.token(exp=None),
        provider.token(exp="soon"),
        provider.token(sub=None),
        provider.token(sub=7),
        provider.token(nbf=2**40),
        jwt.encode(provider.claims(), None, "none", kid),
        jwt.encode(provider.claims(), jwt.Key.from_secret(provider.public["x"]), headers=kid),
        jwt.encode(provider.claims(), jwt.Key.load(stranger.key, "ES256"), headers=kid | {"jwk": stranger.public}),
        "not a token",
    )
    assert {await exchange(world, one) for one in invalid} == {"InvalidIdentityToken"}
    assert await exchange(world, provider.token(exp=1)) == "ExpiredTokenException"
    assert await exchange(world, provider.token(sub="person:app:etl")) == DENIED


async def test_rotated_keys_are_followed_without_a_request_for_each_token(world: World, provider: Provider) -> None:
    old = provider.token()
    assert await exchange(world, old) == OK
    provider.rotate()
    provider.requests, world.clock.seconds = 0, oidc.RETRY_SECONDS
    assert await exchange(world, provider.token()) == OK
    assert {await exchange(world, old) for _ in range(3)} == {"InvalidIdentityToken"}
    assert provider.requests == 1


@pytest.mark.parametrize("text", ["<html>", "[]", '{"issuer": "other"}', "{" * 300_000, None], ids=range(5))
async def test_provider_that_is_slow_or_answers_nonsense(world: World, provider: Provider, text, monkeypatch) -> None:
    assert await exchange(world, provider.token()) == OK
    monkeypatch.setattr(oidc, "FETCH_SECONDS", oidc.FETCH_SECONDS if text else 0.05)
    provider.answer = lambda: asyncio.sleep(0 if text else 0.3, web.Response(text=text))
    world.clock.seconds = oidc.REFRESH_SECONDS
    assert await exchange(world, provider.token()) == OK
    world.clock.seconds = oidc.KEEP_SECONDS
    assert await exchange(world, provider.token()) == "IDPCommunicationError"
    with pytest.raises(DwError, match="cannot get the keys"):
        await world.admin("PutOidcProvider", name="other", issuer=provider.issuer, audiences=["dwd"])


async def test_key_that_is_imported_again_brings_no_session_back(world: World) -> None:
    session = await (await world.key("owner", id="app", secret="long enough")).session("get_session_token")
    await world.admin("DeleteAccessKey", id="app")
    await world.key("owner", id="app", secret="long enough")
    assert await session.get("one/a/k") == "InvalidToken"


async def test_disabling_the_sealing_key_ends_all_sessions(world: World) -> None:
    owner = await world.key("owner")
    session = await owner.session("get_session_token")
    (sealing,) = next(one for one in (await world.admin("ListUsers")).users if one.name == "_sts").keys
    await world.admin("SetAccessKey", id=sealing.id, enabled=False)
    await world.node.meta.refresh_view(deadline=soon())
    assert await session.get("one/a/k") == "InvalidToken"
    assert await (await owner.session("get_session_token")).get("one/a/k") == OK


async def test_what_is_denied_to_a_user_stays_denied_in_a_role(world: World) -> None:
    bob = await world.user("bob")
    await world.admin("CreateIamRole", name="all", policies=["readwrite"], users=["bob"])
    session = await bob.session("assume_role", RoleArn="arn:aws:iam:::role/all", RoleSessionName="s1")
    await world.admin("PutIamPolicy", name="guard", document=policy(("Deny", "*", "one/*")))
    await world.admin("CreateIamGroup", name="guarded", policies=["guard"], users=["bob"])
    assert [await session.get(f"{one}/a/k") for one in ("one", "two")] == [DENIED, OK]


async def test_sessions_of_one_role_do_not_own_what_the_others_wrote(world: World, provider: Provider) -> None:
    owner = await world.key("owner")
    writer = {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}
    await owner.call("put_bucket_ownership_controls", Bucket="one", OwnershipControls=writer)
    await world.admin("PutIamPolicy", name="homes", document=policy(("Allow", "*", "one/${jwt:sub}/*")))
    await world.admin("PutOidcProvider", name="staff", issuer=provider.issuer, audiences=["dwd"])
    await world.admin("CreateIamRole", name="homes", policies=["homes"], provider="staff", claims=["sub=*"])
    asked = {"RoleArn": "arn:aws:iam:::role/homes", "RoleSessionName": "s1"}
    al, bo = [
        await owner.session("assume_role_with_web_identity", WebIdentityToken=provider.token(sub=one), **asked)
        for one in ("al", "bo")
    ]
    assert await al.put("one/al/k") == OK
    assert [await one.get("one/al/k") for one in (al, bo, owner)] == [OK, DENIED, OK]
    upload = {"Bucket": "one", "Key": "al/m"}
    upload["UploadId"] = (await al.call("create_multipart_upload", **upload))["UploadId"]
    assert [await one.code("abort_multipart_upload", **upload) for one in (bo, al)] == [DENIED, OK]


async def test_role_takes_no_existing_bucket_for_its_own(world: World) -> None:
    await world.admin("CreateIamRole", name="all", policies=["readwrite"], users=["owner"])
    key = await world.key("owner")
    session = await key.session("assume_role", RoleArn="arn:aws:iam:::role/all", RoleSessionName="s1")
    assert [await session.code("create_bucket", Bucket="new") for _ in range(2)] == [OK, "BucketAlreadyExists"]


async def test_claims_count_as_providers_issue_them(world: World, provider: Provider) -> None:
    assert await exchange(world, provider.token() + "\r\n") == OK
    with pytest.raises(ClientError, match=f"'https://other'.*'{provider.issuer}'"):
        await Client(world, "", "").call(WEB, **ROLE, WebIdentityToken=provider.token(iss="https://other"))
    await world.admin(
        "SetIamRole", name="etl", claims=["email=*@example.com", "kubernetes.io.pod.name=etl"], seen_sha256="*"
    )
    claims = {"email": "ann@example.com", "kubernetes.io": {"pod": {"name": "etl"}}}
    for proof, outcome in (
        ({"email_verified": True}, OK),
        ({"xms_edov": True}, OK),
        ({"email_verified": "false", "xms_edov": True}, DENIED),
        ({}, DENIED),
    ):
        assert await exchange(world, provider.token(**claims, **proof)) == outcome


async def test_unverified_email_only_takes_access_away(world: World, provider: Provider) -> None:
    for effect, operator, pattern, outcomes in (
        ("Deny", "StringLike", "ann@*", (DENIED, DENIED)),
        ("Deny", "StringLike", "bob@*", (OK, OK)),
        ("Deny", "StringNotLike", "ann@*", (OK, DENIED)),
        ("Allow", "StringLike", "ann@*", (OK, DENIED)),
        ("Allow", "StringNotLike", "ann@*", (DENIED, DENIED)),
    ):
        limit = json.loads(policy((effect, "GetObject", "one/*"), Condition={operator: {"jwt:email": pattern}}))
        if effect == "Deny":
            limit["Statement"].append({"Effect": "Allow", "Action": "s3:*", "Resource": "*"})
        for is_verified, outcome in zip((True, False), outcomes, strict=True):
            token = provider.token(email="ann@example.com", email_verified=is_verified)
            session = await Client(world, "", "").session(WEB, **ROLE, WebIdentityToken=token, Policy=json.dumps(limit))
            assert await session.get("one/a/k") == outcome, (effect, operator, is_verified)


@pytest.mark.slow
async def test_no_deny_is_missed_when_the_groups_do_not_fit_a_session(world: World, provider: Provider) -> None:
    groups, owner = [str(uuid.uuid4()) for _ in range(400)], await world.key("owner")
    assume = {**ROLE, "WebIdentityToken": provider.token(groups=groups)}
    session = await Client(world, "", "").session(WEB, **assume)
    assert await session.get("one/a/k") == OK
    for operator, given, outcome in (
        ("StringEquals", groups[200], DENIED),
        ("StringEquals", "other", OK),
        ("ForAnyValue:StringNotEquals", groups[:2], DENIED),
    ):
        document = policy(("Deny", "GetObject", "one/*"), Principal="*", Condition={operator: {"jwt:groups": given}})
        await owner.call("put_bucket_policy", Bucket="one", Policy=document)
        assert await session.get("one/a/k") == "ExpiredToken"
        session = await Client(world, "", "").session(WEB, **assume)
        assert await session.get("one/a/k") == outcome
