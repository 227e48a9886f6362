"""MinIO's behavior applies only where it is switched on, and each of its options is applied or refused."""

import json
from collections.abc import AsyncIterator
from datetime import datetime
from pathlib import Path

import pytest

from dwd.api.admin.settings.changes import change, parse_edit
from dwd.base.admission import Admission
from dwd.base.errors import InvalidArgument
from dwd.meta.core.control.commands import CreateUser, SetSetting
from dwd.objects.settings import MINIO_COMPATIBLE
from tests.support.fakes.gateway import OTHER_ACCESS_KEY, OTHER_SECRET_KEY, Answer, Gateway, gateway
from tests.support.fakes.iam import admin_context
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ObjectNode]:
    async with object_node(tmp_path) as running:
        for name in ("alice", "bob"):
            await running.meta.control(CreateUser(name=name), deadline=soon())
        yield running


@pytest.fixture
async def s3(node: ObjectNode) -> AsyncIterator[Gateway]:
    """Alice owns the buckets moved, which has the switch, and plain."""
    async with gateway(objects=node.service) as running:
        for bucket in ("moved", "plain"):
            await running.call("PUT", f"/{bucket}")
        await node.meta.control(SetSetting(name=MINIO_COMPATIBLE.key(bucket="moved"), value="on"), deadline=soon())
        yield running


async def call_unsigned(s3: Gateway, method: str, target: str, *headers: str) -> Answer:
    s3.forget()
    await s3.send("\r\n".join([f"{method} {target} HTTP/1.1", "Host: localhost", *headers, "", ""]).encode())
    return await s3.receive(method=method)


async def call_as_bob(s3: Gateway, method: str, target: str) -> Answer:
    return await s3.call(method, target, access_key=OTHER_ACCESS_KEY, secret=OTHER_SECRET_KEY)


async def put_policy(s3: Gateway, bucket: str, user: str, *actions: str, effect: str = "Allow", keys: str = "*") -> int:
    resources = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/{keys}"]
    statement = {"Effect": effect, "Principal": {"AWS": user}, "Action": actions, "Resource": resources}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    return (await s3.call("PUT", f"/{bucket}?policy", policy.encode())).status


async def test_switch_changes_only_its_own_bucket(s3: Gateway) -> None:
    browser = ("Origin: https://app.test", "Access-Control-Request-Method: PUT")
    for bucket, is_on in (("moved", True), ("plain", False)):
        await s3.call("PUT", f"/{bucket}//a", b"x")
        assert (await s3.call("GET", f"/{bucket}/a")).status == (200 if is_on else 404)
        assert (await call_unsigned(s3, "OPTIONS", f"/{bucket}/a", *browser)).status == (200 if is_on else 403)
        assert (b"OwnedByYou" in (await call_as_bob(s3, "PUT", f"/{bucket}")).body) is is_on
        await put_policy(s3, bucket, "bob", "s3:GetObject", keys="bob/*")
        assert (await call_as_bob(s3, "GET", f"/{bucket}/bob/none")).status == (404 if is_on else 403)
        assert (await call_as_bob(s3, "GET", f"/{bucket}/none")).status == 403
        assert (await call_unsigned(s3, "GET", f"/{bucket}/a")).status == 403
        assert await put_policy(s3, bucket, "*", "s3:GetObject") == (204 if is_on else 403)
        assert (await call_unsigned(s3, "GET", f"/{bucket}/a")).status == (200 if is_on else 403)
    rule = "<CORSRule><AllowedOrigin>https://b.test</AllowedOrigin><AllowedMethod>PUT</AllowedMethod></CORSRule>"
    await s3.call("PUT", "/moved?cors", f"<CORSConfiguration>{rule}</CORSConfiguration>".encode())
    assert (await call_unsigned(s3, "OPTIONS", "/moved/a", *browser)).status == 403


async def test_leading_slash_is_removed_before_policies_apply(s3: Gateway) -> None:
    await s3.call("DELETE", "/moved//")
    assert (await s3.call("PUT", "/moved/a", b"x")).status == 200
    assert (await s3.call("PUT", "/moved/b", headers={"x-amz-copy-source": "moved//a"})).status == 200
    await put_policy(s3, "moved", "alice", "s3:GetObject", "s3:DeleteObject", effect="Deny", keys="a")
    assert (await s3.call("GET", "/moved//a")).status == 403
    batch = b"<Delete><Object><Key>/a</Key></Object><Object><Key>/b</Key></Object></Delete>"
    assert (await s3.call("POST", "/moved?delete", batch)).body.count(b"AccessDenied") == 1
    assert (await s3.call("GET", "/moved/b")).status == 404


@pytest.mark.parametrize("guard", ["block", "deny", "framework"])
async def test_bucket_stays_private_when_somebody_asked_for_it(s3: Gateway, node: ObjectNode, guard: str) -> None:
    if guard == "block":
        await s3.call("PUT", "/moved?publicAccessBlock", (await s3.call("GET", "/moved?publicAccessBlock")).body)
    elif guard == "deny":
        await put_policy(s3, "moved", "alice", "s3:PutBucketPublicAccessBlock", effect="Deny")
    else:
        await node.meta.control(SetSetting(name="compliance.hipaa", value="on"), deadline=soon())
    assert await put_policy(s3, "moved", "*", "s3:GetObject") == 403


async def test_listing_shows_metadata_and_tags_only_to_their_readers(s3: Gateway) -> None:
    await s3.call("PUT", "/plain/a", b"x", {"x-amz-meta-color": "red", "x-amz-meta-a!": "b", "x-amz-tagging": "k=v"})
    for listing, read in (("list-type=2", "s3:GetObject"), ("versions", "s3:GetObjectVersion")):
        for count in range(3):
            await put_policy(s3, "plain", "bob", "s3:List*", *(read, f"{read}Tagging")[:count])
            body = (await call_as_bob(s3, "GET", f"/plain?{listing}&metadata=true")).body
            shown = [part in body for part in (b"<Key>a<", b"<X-Amz-Meta-Color>red<", b"<UserTags>k=v<", b"!")]
            assert shown == [True, count > 0, count > 1, False]


async def test_unsupported_options_are_named_and_change_nothing(s3: Gateway) -> None:
    await s3.call("PUT", "/moved/a", b"x")
    for method, name, value in (
        ("DELETE", "x-minio-force-delete", "true"),
        ("GET", "x-minio-extract", "true"),
        ("PUT", "x-amz-meta-snowball-auto-extract", "true"),
        ("PUT", "x-minio-source-etag", "abc"),
        ("PUT", "x-amz-replication-status", "REPLICA"),
    ):
        assert name.encode() in (await s3.call(method, "/moved/a", headers={name: value})).body
    versioning = "<VersioningConfiguration><Status>Enabled</Status>{}</VersioningConfiguration>"
    expiration = "<NoncurrentVersionExpiration><MaxNoncurrentVersions/></NoncurrentVersionExpiration>"
    for method, target, body, name in (
        ("PUT", "/a?versionId=v", "", "option versionId"),
        ("GET", "/a?lambdaArn=f", "", "lambdaArn"),
        ("PUT", "?versioning", versioning.format("<ExcludeFolders>true</ExcludeFolders>"), "ExcludeFolders"),
        ("PUT", "?lifecycle", f"<LifecycleConfiguration><Rule>{expiration}</Rule></LifecycleConfiguration>", "MaxNon"),
    ):
        assert name.encode() in (await s3.call(method, f"/moved{target}", body.encode())).body
    assert (await s3.call("GET", "/moved/a", headers={"x-minio-extract": "false"})).body == b"x"


async def test_probes_follow_the_node_and_spare_a_bucket_named_minio() -> None:
    async with gateway() as s3:
        await s3.call("PUT", "/minio")
        for key in ("health/live", "admin/v3/info"):
            await s3.call("PUT", f"/minio/{key}", b"x")
            assert (await s3.call("GET", f"/minio/{key}")).body == b"x"
        refusal = await call_unsigned(s3, "GET", "/minio/admin/v3/info", "User-Agent: madmin-go")
        assert "dwctl" in json.loads(refusal.body)["Message"]
        assert (await call_unsigned(s3, "HEAD", "/minio/health/cluster")).status == 200
        s3.server.health.add_readiness_check("failover", lambda: "failed over")
        s3.server.admission = lambda: Admission.CLOSED
        for probe, status in (("live", 200), ("ready", 503), ("cluster?maintenance=true", 501)):
            assert (await call_unsigned(s3, "GET", f"/minio/health/{probe}")).status == status


async def test_webhook_keeps_the_arn_that_mc_sent_and_is_added_once() -> None:
    arn = "arn:minio:sqs::hooks:webhook"
    rule = f"<Queue>{arn}</Queue><Event>s3:ObjectCreated:*</Event>"
    rules = "".join(f"<QueueConfiguration>{name}{rule}</QueueConfiguration>" for name in ("<Id>minio-rule-2</Id>", ""))
    async with gateway() as s3:
        await s3.call("PUT", "/bkt")
        document = f"<NotificationConfiguration>{rules}</NotificationConfiguration>"
        await s3.call("PUT", "/bkt?notification", document.encode())
        assert (await s3.call("GET", "/bkt?notification")).body.count(arn.encode()) == 1


async def test_switch_is_found_among_those_of_many_buckets(node: ObjectNode, s3: Gateway) -> None:
    buckets = [f"bucket-{number}" for number in range(20)]
    for bucket in buckets:
        await s3.call("PUT", f"/{bucket}")
        await node.meta.control(SetSetting(name=MINIO_COMPATIBLE.key(bucket=bucket), value="on"), deadline=soon())
    assert list(filter(node.service.is_minio_compatible, ["aaa", *buckets, "zzz"])) == buckets


@pytest.mark.parametrize("bucket", ["plain", ""])
async def test_switch_is_refused_while_it_would_hide_objects(node: ObjectNode, s3: Gateway, bucket: str) -> None:
    edits = [parse_edit(MINIO_COMPATIBLE, "on", bucket=bucket)]
    await s3.call("PUT", "/plain//a", b"x")
    with pytest.raises(InvalidArgument, match="bucket plain has keys"):
        await change(admin_context(node), edits, by="op")
    await s3.call("DELETE", "/plain//a")
    await change(admin_context(node), edits, by="op")
    assert node.service.is_minio_compatible("plain")


async def test_stored_key_with_a_slash_never_stands_for_another_object(node: ObjectNode, s3: Gateway) -> None:
    for key in ("a", "/a"):
        await s3.call("PUT", f"/plain/{key}", key.encode())
    await node.meta.control(SetSetting(name=MINIO_COMPATIBLE.name, value="on"), deadline=soon())
    answers = [await s3.call(method, "/plain//a") for method in ("GET", "PUT", "DELETE")]
    answers.append(await s3.call("DELETE", "/plain//a?versionId=null&x-amz-expected-bucket-owner=alice"))
    answers.append(await s3.call("PUT", "/plain/b", headers={"x-amz-copy-source": "plain//a"}))
    answers.append(await s3.call("POST", "/plain?delete", b"<Delete><Object><Key>/a</Key></Object></Delete>"))
    assert [b"leading slash" in answer.body for answer in answers] == [True] * 6
    assert (await call_as_bob(s3, "GET", "/plain//a")).status == 403
    assert (await s3.call("GET", "/plain/a")).body == b"a"


async def test_lifecycle_has_its_time_when_asked(s3: Gateway) -> None:
    rule = "<Rule><Status>Enabled</Status><Prefix/><Expiration><Days>1</Days></Expiration></Rule>"
    before = CLOCK.unix_ms() // 1_000
    await s3.call("PUT", "/plain?lifecycle", f"<LifecycleConfiguration>{rule}</LifecycleConfiguration>".encode())
    headers = (await s3.call("GET", "/plain?lifecycle&withUpdatedAt=true")).headers
    assert datetime.fromisoformat(headers["x-minio-lifecycleconfig-updatedat"]).timestamp() >= before
