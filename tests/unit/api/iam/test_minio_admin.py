"""MinIO's admin calls, event listeners and webhook targets, on one node."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp
import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from yarl import URL

from dwd.api.admin import remotes
from dwd.api.admin.kinds.iam import GroupEntry, GroupHandler
from dwd.api.iam.minio import admin_api, store_routes
from dwd.api.iam.minio.encryption import PBKDF2_AES, BodyCipher
from dwd.base.errors import InvalidArgument
from dwd.meta.core.control.rows import KeySource
from dwd.node.object_workers import webhooks
from dwd.objects.iam.stand_in import mark_new_store
from dwd.objects.notifications import live_feed
from dwd.pb.admin.v1 import admin_pb2
from tests.support.fakes.iam import DENIED, OK, Client, World, iam_world, policy
from tests.support.fakes.meta_nodes import CLOCK, soon

SECRET = "first-secret"
CIPHER = BodyCipher(SECRET, bytes([PBKDF2_AES]) * 64)
FROM_MC = bytes.fromhex(
    "182f3e6b424dfa2c38f521d5cf51fc341ea1fe61d694b16d57d2af0bc5d37a14009961ad3ff85a8a79ac4755ee8f2504a7019140"
    "60a7e97bfeeffc3838d80b701ee69ac60d09ec44f49af24bfdbf44c3f2fc53c3d6392da7884fbeee5935d48c4e40b02a0cbe"
)
CHACHA_FROM_MC = bytes.fromhex(
    "c506b79c1528f448fa729088bf31a0ed57a4e6b4cdc8e5cfcedd96a6b0e71199010e552b34fba941f8b5e988ddc9eb15edad94ea"
    "e62f76ab581527422766a00a220a1025a07e9659115c2a761a49541a9f579e9182a15ceacdb9b91110464de8d111ff364c45"
)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with iam_world(tmp_path) as world:
        await world.admin("CreateUser", name="chief", admin=True)
        await world.key("chief", id="root", secret=SECRET)
        await mark_new_store(world.node.meta, CLOCK, "chief", deadline=soon())
        assert await call(world, "PUT add-user?accessKey=shop", secretKey=SECRET) == 200
        yield world


@asynccontextmanager
async def send(world: World, method: str, path: str, key: str, body: bytes = b"") -> AsyncIterator[Any]:
    request = AWSRequest(method, world.url + path, data=body)
    S3SigV4Auth(Credentials(key, SECRET), "s3", "us-east-1").add_auth(request)
    async with aiohttp.request(
        method, URL(request.url, encoded=True), data=body, headers=dict(request.headers)
    ) as reply:
        yield reply


async def call(world: World, route: str, plain: str = "", key: str = "root", **fields: Any) -> int:
    method, path = route.split()
    body = CIPHER.encrypt(json.dumps(fields).encode()) if fields else plain.encode()
    async with send(world, method, f"/minio/admin/v4/{path}", key, body) as reply:
        return reply.status


async def read(world: World, path: str) -> Any:
    async with send(world, "GET", f"/minio/admin/v3/{path}", "root") as reply:
        assert reply.status == 200
        return await reply.json()


def test_cipher_reads_mc_and_detects_a_missing_chunk() -> None:
    for sent in (FROM_MC, CHACHA_FROM_MC):
        assert b"shopsecret" in BodyCipher("rootsecret", sent).decrypt(sent)
    body = CIPHER.encrypt(bytes(16_385))
    assert CIPHER.decrypt(body) == bytes(16_385)
    with pytest.raises(InvalidArgument):
        CIPHER.decrypt(body[:-17])


@pytest.mark.parametrize(
    ("add", "fields", "remove"),
    [
        ("add-user?accessKey=app", {}, "remove-user"),
        ("add-service-account", {"accessKey": "app"}, "delete-service-account"),
    ],
)
async def test_repeat_succeeds_but_revives_no_secret(world: World, add: str, fields: Any, remove: str) -> None:
    for _ in range(2):
        assert await call(world, f"PUT {add}", secretKey=SECRET, **fields) == 200
    assert await call(world, f"DELETE {remove}?accessKey=app") < 300
    assert await call(world, f"DELETE {remove}?accessKey=app") == 404
    assert await call(world, f"PUT {add}", secretKey=SECRET, **fields) == 400
    assert await call(world, f"PUT {add}", secretKey="second-secret", **fields) == 200
    audited = "".join(request.fields for request in world.seen)
    assert '"app"' in audited
    assert SECRET not in audited


async def test_fields_that_minio_ignores_are_accepted_and_give_no_rights(world: World) -> None:
    ignored = {"policy": "readwrite", "policyName": "readwrite", "memberOf": []}
    assert await call(world, "PUT add-user?accessKey=java", secretKey=SECRET, **ignored) == 200
    assert not (await read(world, "user-info?accessKey=java")).get("policyName")
    membership = json.dumps({"group": "staff", "members": ["java"], "groupStatus": "disabled"})
    assert await call(world, "PUT update-group-members", membership) == 200
    assert (await read(world, "group?group=staff"))["status"] == "enabled"


@pytest.mark.parametrize(
    ("path", "status", "message"),
    [
        (
            "info-service-account?accessKey=gone",
            404,
            "The specified service account is not found (Specified service account does not exist)",
        ),
        ("top/locks", 501, None),
    ],
)
async def test_missing_key_and_unsupported_call_are_answered_in_json(
    world: World, path: str, status: int, message: str | None
) -> None:
    async with send(world, "GET", f"/minio/admin/v3/{path}", "root") as reply:
        error = await reply.json()
        assert (reply.status, bool(error["Code"])) == (status, True)
        assert message in {None, error["Message"]}


async def test_key_with_a_slash_in_its_id_signs_requests(world: World) -> None:
    key = await world.key("chief", id="a/b+c", secret=SECRET)
    assert "Buckets" in await key.call("list_buckets")
    assert await call(world, "GET list-users", key="a/b+c") == 200


async def test_no_call_leads_to_the_grant(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    assert await call(world, "PUT add-service-account", accessKey="child", secretKey=SECRET) == 200
    assert await call(world, "POST idp/builtin/policy/attach", user="shop", policies=["consoleAdmin"]) == 200
    assert await call(world, "PUT add-user?accessKey=chief", secretKey=SECRET) == 403
    assert await call(world, "PUT add-user?accessKey=root", secretKey=SECRET) == 400
    assert await call(world, "POST update-service-account?accessKey=root", newStatus="off") == 404
    monkeypatch.setattr(admin_api, "DERIVATIONS_WAITING_MAX", 0)
    statuses = [await call(world, "GET list-users", key=key) for key in ("child", "shop", "nobody", "root")]
    assert statuses == [403, 403, 403, 503]
    assert await call(world, "POST service") == 501


async def test_redefined_policy_and_disabled_group_limit_members(world: World) -> None:
    shop = Client(world, "shop", SECRET)
    await call(world, "PUT update-group-members", '{"group": "g", "members": ["shop"]}')
    await call(world, "POST idp/builtin/policy/attach", group="g", policies=["readonly"])
    await call(world, "PUT add-canned-policy?name=readonly", policy(("Allow", "GetObject", "one/*")))
    assert (await shop.get("one/a/k"), await shop.get("two/a/k")) == (OK, DENIED)
    await call(world, "PUT set-group-status?group=g&status=disabled")
    assert await shop.get("one/a/k") == DENIED


async def test_listeners_get_new_events_until_their_right_ends(world: World) -> None:
    root, query = Client(world, "root", SECRET), "?events=s3%3AObjectCreated%3A%2A&prefix=a"
    await call(world, "POST idp/builtin/policy/attach", user="shop", policies=["readwrite"])
    async with (
        asyncio.timeout(30),
        send(world, "GET", f"/one{query}", "shop") as one,
        send(world, "GET", f"/{query}", "root") as every,
    ):
        for path in ("one/b", "one/a/n w"):
            await root.put(path)
        for stream in (one, every):
            assert json.loads(await stream.content.readline())["Records"][0]["s3"]["object"]["key"] == "a/n w"
        await call(world, "POST idp/builtin/policy/detach", user="shop", policies=["readwrite"])
        await root.put("one/a/later")
        assert not (await one.read()).strip()


async def test_repeated_parameter_may_be_signed_in_the_order_sent(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(S3SigV4Auth, "canonical_query_string", lambda *_: "user=b&user=a")
    assert await call(world, "GET idp/builtin/policy-entities?user=b&user=a") == 200
    assert await call(world, "GET idp/builtin/policy-entities?user=b&user=c") == 403


async def test_rule_needs_a_target_whose_address_keeps_its_path(world: World) -> None:
    root, url = Client(world, "root", SECRET), "http://127.0.0.1:9/hooks?a=b"
    rule = {"QueueArn": "arn:minio:sqs::_:webhook", "Events": ["s3:ObjectCreated:*", "s3:ObjectAccessed:*"]}
    rules = {"Bucket": "one", "NotificationConfiguration": {"QueueConfigurations": [rule]}}
    assert await root.code("put_bucket_notification_configuration", **rules) == "InvalidArgument"
    spec = remotes.RemoteSpec(
        name="_",
        endpoint=url,
        region="",
        virtual_host=False,
        authority=b"",
        source=KeySource.STORED,
        access_key="webhook:minio",
    )
    await remotes.set_remote(world.context, spec, by="test")
    assert await root.code("put_bucket_notification_configuration", **rules) == OK
    find = webhooks(world.node.meta.view, world.node.ring)
    assert (find("_").url, find("_/%2e%2e/x").url) == (url, url.replace("?", "/x?"))


@pytest.mark.parametrize(
    ("method", "fields"),
    [
        ("DeleteAccessKey", {"id": "shop"}),
        ("SetAccessKey", {"id": "shop", "enabled": False}),
        ("SetUser", {"name": "shop", "enabled": False}),
        ("CreateAccessKey", {"id": "shop", "user": "shop", "secret": "second-secret", "replace": True}),
    ],
)
async def test_removing_and_adding_undoes_no_revocation(world: World, method: str, fields: Any) -> None:
    await world.admin(method, **fields)
    assert await call(world, "DELETE remove-user?accessKey=shop") == 200
    assert await call(world, "PUT add-user?accessKey=shop", secretKey=SECRET) == 400


async def test_admin_is_an_ordinary_name(world: World) -> None:
    await world.admin("CreateUser", name="admin", admin=True)
    for _ in range(2):
        assert await call(world, "PUT add-user?accessKey=admin", secretKey=SECRET) == 200
    assert await call(world, "PUT add-user?accessKey=minio.admin", secretKey=SECRET) == 400
    await call(world, "POST idp/builtin/policy/attach", user="admin", policies=["readonly"])
    await call(world, "PUT add-service-account", targetUser="admin", accessKey="job", secretKey=SECRET, name="Nightly")
    for client in (Client(world, "admin", SECRET), Client(world, "job", SECRET)):
        assert (await client.get("one/a/k"), await client.put("one/a/k")) == (OK, DENIED)
    assert (await world.admin("GetAccessKey", id="job")).name == "Nightly"
    await call(world, "PUT update-group-members", '{"group": "g", "members": ["admin"]}')
    assert (await read(world, "group?group=g"))["members"] == ["admin"]
    assert await call(world, "DELETE delete-service-account?accessKey=admin") == 404
    assert await call(world, "DELETE remove-user?accessKey=admin") == 200
    assert world.node.meta.view.user("admin").admin


async def test_key_policy_without_statements_allows_nothing(world: World) -> None:
    nothing = {"Version": "2012-10-17", "Statement": []}
    assert await call(world, "PUT add-service-account", accessKey="job", secretKey=SECRET, policy=nothing) == 200
    assert await Client(world, "job", SECRET).get("one/a/k") == DENIED


async def test_user_without_the_grant_learns_how_to_get_a_key(world: World) -> None:
    async with send(world, "PUT", "/minio/admin/v3/add-service-account", "shop") as reply:
        assert reply.status == 403
        assert "in the console" in await reply.text()


async def test_exported_group_stays_disabled(world: World) -> None:
    await world.admin("CreateIamGroup", name="g")
    await call(world, "PUT set-group-status?group=g&status=disabled")
    handler = GroupHandler(world.context)
    exported = (await handler.read())["g"]
    assert not handler.normalize("g", GroupEntry(), exported).enabled
    for step in await handler.plan_put("copy", exported, None) + await handler.plan_put("g", GroupEntry(), exported):
        await world.admin(step.method.removeprefix("Iam/"), **step.fields)
    groups = (await world.admin("ListIamGroups")).groups
    assert {group.name: group.disabled for group in groups} == {"copy": True, "g": False}


async def test_other_store_disables_no_group_and_undoes_no_removal(tmp_path: Path) -> None:
    async with iam_world(tmp_path) as world:
        with pytest.raises(InvalidArgument, match="stands in"):
            await world.admin("CreateIamGroup", name="g", disabled=True)
        await world.admin("SetUser", name="owner", iam_api=True)
        await world.key("owner", id="root", secret=SECRET)
        assert await call(world, "PUT set-bucket-quota?bucket=one", '{"size": 9}') == 403
        assert await call(world, "PUT add-user?accessKey=app", secretKey=SECRET) == 200
        await call(world, "DELETE remove-user?accessKey=app")
        assert await call(world, "PUT add-user?accessKey=app", secretKey=SECRET) == 400


async def test_quota_is_set_and_cleared(world: World) -> None:
    for body, status, size in (
        ('{"size": 9}', 200, 9),
        ('{"rate": 1}', 400, 9),
        ('{"quota": 7}', 200, 7),
        ("{}", 200, 0),
    ):
        assert await call(world, "PUT set-bucket-quota?bucket=one", body) == status
        assert (await read(world, "get-bucket-quota?bucket=one"))["size"] == size
    assert await call(world, "PUT set-bucket-quota?bucket=none", "{}") == 404


async def test_info_reports_a_failed_device_and_unknown_usage(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    devices = [{"node": "n", "state": state} for state in ("active", "failed", "retired")]
    status = admin_pb2.ClusterStatusReply(nodes=[{"id": "n", "state": "up"}], devices=devices, usage={"buckets": 2})
    monkeypatch.setattr(store_routes, "cluster_status", lambda _: asyncio.sleep(0, status))
    world.context.s3 = lambda: SimpleNamespace(region="us-east-1")
    info = await read(world, "info")
    assert [drive["state"] for drive in info["servers"][0]["drives"]] == ["ok", "offline"]
    assert (info["buckets"], list(info["objects"])) == ({"count": 2}, ["error"])


@pytest.mark.parametrize(("limit", "other_user"), [("USER_LISTENERS_MAX", 200), ("LISTENERS_MAX", 503)])
async def test_listeners_are_limited(
    world: World, monkeypatch: pytest.MonkeyPatch, limit: str, other_user: int
) -> None:
    monkeypatch.setattr(live_feed, limit, 1)
    await call(world, "POST idp/builtin/policy/attach", user="shop", policies=["readwrite"])
    listen = partial(send, world, "GET", "/one?events=s3%3AObjectCreated%3A%2A")
    async with listen("shop") as first, listen("shop") as second, listen("root") as third:
        assert (first.status, second.status, third.status) == (200, 503, other_user)


def test_slow_listener_loses_its_backlog() -> None:
    listener = live_feed.EventListener(rule=None, start={})
    for _ in range(3):
        listener.add([live_feed.EventLine("one", bytes(live_feed.BACKLOG_BYTES_MAX))])
    assert (listener.has_fallen_behind, listener.lines) == (True, [])
