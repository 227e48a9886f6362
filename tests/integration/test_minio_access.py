"""Generates users, keys and policies on a real MinIO, moves them, and sends the same requests to both servers.

MATRIX_SEEDS lists the seeds, separated by commas. With `-s`, each prints its counts.
"""

import base64
import hashlib
import json
import os
import re
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field
from http.client import HTTPConnection
from itertools import product
from pathlib import Path
from random import Random  # noqa: TID251 - seeded, in a test
from typing import Any

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from perf.peers.minio import SingleMinIO
from tests.support.daemons.install import Node
from tests.support.daemons.stand_in import initialise_node
from tests.support.fakes.minio_export import IAM, archive

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
SEEDS = [int(seed) for seed in os.environ.get("MATRIX_SEEDS", "1,2,3").split(",")]
ARN, SECRET, ANONYMOUS, USERS = "arn:aws:s3:::", "s3cr3t-s3cr3t", "", 16
BUCKETS = ("docs", "app-logs", "site")
OBJECTS = ("docs/a", "docs/user1/a", "app-logs/old-logs", "site/img/a")
ACTIONS = """
    * * * * Get* Put* List* Delete* *Object GetObject* GetObject GetObject PutObject DeleteObject ListBucket ListBucket
    GetObjectVersion DeleteObjectVersion ListBucketVersions GetObjectTagging PutObjectTagging GetObjectVersionTagging
    GetBucketPolicy PutBucketPolicy GetBucketLocation ListAllMyBuckets PutLifecycleConfiguration GetObjectAttributes
"""
RESOURCES = """
    * * */* docs docs/ docs/* docs/* docs/** docs* docs? do?s do?s/* docs/a docs/${aws:username}/* docs/${aws:userid}*
    *-logs *-logs/* app-*/* app-*/ app-logs/* */img/* site site/* site/img*
"""
CONDITIONS = (
    {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}},
    {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}},
    {"Bool": {"aws:SecureTransport": "false"}},
    {"StringEquals": {"aws:userid": ["user1", "user2", "user3"]}},
    {"StringLike": {"aws:Referer": "*"}},
    {"StringNotEquals": {"aws:Referer": ""}},
    {"Null": {"aws:Referer": True}},
    {"Null": {"aws:Referer": False}},
)
LISTING_CONDITIONS = (
    {"StringLike": {"s3:prefix": "${aws:username}/*"}},
    {"ForAllValues:StringNotEquals": {"s3:prefix": "user1/"}},
    {"ForAnyValue:StringNotLike": {"s3:prefix": "user*"}},
    {"NumericNotEquals": {"s3:max-keys": "5"}},
)
TAGS = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
RULE = "<Rule><Status>Disabled</Status><Filter/><Expiration><Days>9</Days></Expiration></Rule>"


@dataclass(frozen=True)
class Request:
    """`named_by` matches the notes in the plan that would explain a new refusal."""

    method: str
    target: str
    named_by: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    body: str = ""


def list_requests() -> Iterator[Request]:
    """No request changes the answer to another."""
    for bucket in BUCKETS:
        for query in ("list-type=2", "prefix=user1%2F", "location", "uploads", "policy", "versioning", "tagging"):
            yield Request("GET", f"{bucket}?{query}")
        yield from (Request("GET", f"{bucket}?{query}") for query in ("acl", "logging"))
        yield from (Request(method, bucket) for method in ("HEAD", "PUT", "DELETE"))
        yield Request("GET", f"{bucket}?versions", "listing versions|versions and ACLs")
        yield Request("PUT", f"{bucket}?lifecycle", body=f"<LifecycleConfiguration>{RULE}</LifecycleConfiguration>")
    for path in OBJECTS:
        bucket, _, key = path.partition("/")
        yield from (Request(method, path) for method in ("GET", "HEAD"))
        yield Request("GET", f"{path}?versionId=null", "versions and ACLs")
        yield Request("GET", f"{path}?tagging")
        yield Request("GET", f"{path}?tagging&versionId=null", "tags of versions|versions and ACLs")
        yield Request("GET", f"{path}?acl", "ACL")
        yield Request("GET", f"{path}?attributes", headers={"x-amz-object-attributes": "ETag"})
        yield Request("PUT", f"{path}?tagging", body=TAGS)
        yield Request("PUT", f"{path}.new", body="x")
        yield Request("PUT", f"{path}.new", "upload with tags", {"x-amz-tagging": "a=b"}, "x")
        yield Request("PUT", f"{path}.new", "with tags|tagged object", {"x-amz-copy-source": path})
        yield Request("POST", f"{path}.new?uploads")
        yield Request("DELETE", f"{path}.gone")
        yield Request("DELETE", f"{path}.gone?versionId=null", "versions and ACLs")
        yield Request("POST", f"{bucket}?delete", body=f"<Delete><Object><Key>{key}.gone</Key></Object></Delete>")
    yield Request("GET", "", "list of buckets")


def is_allowed(endpoint: str, key: str, request: Request) -> bool:
    body = request.body.encode()
    digest = {"content-md5": base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()}
    signed = AWSRequest(request.method, f"{endpoint}/{request.target}", request.headers | digest, body)
    if key != ANONYMOUS:
        S3SigV4Auth(Credentials(key, SECRET), "s3", "us-east-1").add_auth(signed)
    with closing(HTTPConnection(endpoint.removeprefix("http://"), timeout=60)) as connection:
        connection.request(request.method, f"/{request.target}", body, dict(signed.headers))
        answer = connection.getresponse()
        content = answer.read()
    assert answer.status in {200, 204, 403, 404, 409}, (endpoint, request, content)
    assert b"SignatureDoesNotMatch" not in content
    if request.target.endswith("?delete"):
        return b"<Deleted>" in content
    return answer.status != 403 if request.target else b">docs<" in content


def generate_policy(rng: Random) -> str:
    statements: list[dict[str, Any]] = []
    for effect in ["Allow"] * rng.randint(1, 3) + ["Deny"] * rng.randint(0, 2):
        count = rng.randint(2, 4) if effect == "Allow" else rng.randint(1, 2)
        actions = [f"s3:{action}" for action in rng.sample(ACTIONS.split(), count)]
        resources = sorted({ARN + resource for resource in rng.sample(RESOURCES.split(), count)})
        statements.append({"Effect": effect, "Action": actions, "Resource": resources})
        if (draw := rng.random()) < 0.2:
            statements[-1]["Condition"] = rng.choice(CONDITIONS)
        elif draw < 0.3:
            statements[-1] |= {"Action": ["s3:ListBucket"], "Condition": rng.choice(LISTING_CONDITIONS)}
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def generate_buckets(minio: SingleMinIO, rng: Random) -> None:
    s3 = minio.client()
    for bucket in BUCKETS:
        s3.create_bucket(Bucket=bucket)
    for bucket, _, key in (path.partition("/") for path in OBJECTS):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x", Tagging="a=b")
    minio.mc("anonymous", "set", rng.choice(("download", "upload", "public")), rng.choice(("old/site", "old/site/img")))
    statements = [
        {"Effect": effect, "Principal": "*", "Action": f"s3:{action}", "Resource": ARN + resource}
        for effect, action, resource in (("Allow", "*", "docs/${aws:username}/*"), ("Deny", "GetObject", "docs/*"))
    ]
    s3.put_bucket_policy(Bucket="docs", Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))


def generate_identities(minio: SingleMinIO, rng: Random) -> dict[str, list[str]]:
    """Returns each key, with the names that the plan has for its policies."""
    users = [f"user{number}" for number in range(USERS)]
    holders: dict[str, list[str]] = {ANONYMOUS: ["policy of bucket site"]}
    for user in users:
        minio.mc("admin", "user", "add", "old", user, SECRET)
        minio.add_policy(user, generate_policy(rng))
        policies = [user, *rng.sample(("readonly", "readwrite", "writeonly"), rng.randint(0, 1))]
        minio.mc("admin", "policy", "attach", "old", *policies, "--user", user)
        holders[user] = [f"policy {name}" for name in policies]
    for group, members in (("staff", rng.sample(users, 5)), ("former", users[-1:])):
        minio.add_policy(group, generate_policy(rng))
        minio.mc("admin", "group", "add", "old", group, *members)
        minio.mc("admin", "policy", "attach", "old", group, "--group", group)
        for user in members:
            holders[user].append(f"policy {group}")
    for parent in (*users, minio.s3["access_key"]):
        key = f"of-{parent}"
        if is_limited := rng.random() < 0.8:
            (minio.folder / "key.json").write_text(generate_policy(rng))
        options = (f"--access-key={key}", f"--secret-key={SECRET}", "--policy=key.json")
        minio.mc("admin", "user", "svcacct", "add", "old", parent, *(options if is_limited else options[:2]))
        holders[key] = [f"key {key}", *holders.get(parent, ())]
    minio.mc("admin", "group", "disable", "old", "former")
    minio.mc("admin", "user", "disable", "old", users[-2])
    return holders


@pytest.fixture
def minio(tmp_path: Path) -> Iterator[SingleMinIO]:
    if not SingleMinIO.installed():
        pytest.skip("minio and mc are not on PATH: see docs/development.md#testing")
    server = SingleMinIO(tmp_path / "minio")
    try:
        server.up()
        yield server
    finally:
        server.down()


@pytest.fixture
def node(
    minio: SingleMinIO, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Node]:
    started = Node(tmp_path_factory.mktemp("dwd"))
    initialise_node(started, as_minio=getattr(request, "param", "") == "stand-in")
    with started.daemon() as daemon:
        started.wait_ready(daemon)
        arguments, keys = minio.as_remote()
        started.env |= keys
        started.dwctl(*arguments).good()
        yield started


@pytest.mark.parametrize("seed", SEEDS)
def test_move_opens_nothing_and_names_each_new_refusal(minio: SingleMinIO, node: Node, seed: int) -> None:
    move_and_compare(minio, node, seed)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("node", ["stand-in"], indirect=True)
def test_stand_in_decides_alike_with_untranslated_policies(minio: SingleMinIO, node: Node, seed: int) -> None:
    move_and_compare(minio, node, seed)


def move_and_compare(minio: SingleMinIO, node: Node, seed: int) -> None:
    rng, old, new = Random(seed), minio.s3["endpoint"], f"http://{node.s3}"
    generate_buckets(minio, rng)
    holders = generate_identities(minio, rng)
    options = ("--remote=minio", f"--root={minio.s3['access_key']}", "--finish", "--yes", "--accept-omissions")
    plan = node.dwctl("migrate", "minio", *minio.export(), *options).good().json
    assert [line for line in plan["omissions"] if "allows nothing" not in line] == []
    counts, faults = Counter[str](), []
    for key, request in product(holders, list_requests()):
        before, after = is_allowed(old, key, request), is_allowed(new, key, request)
        notes = " ".join(note for note in plan["notes"] if any(f"{name}," in note for name in holders[key]))
        if before == after:
            counts["allowed by both" if after else "refused by both"] += 1
        elif before and request.named_by and re.search(request.named_by, notes):
            counts["newly refused, and named"] += 1
        else:
            faults.append(f"newly {'allowed' if after else 'refused'}: {key} {request.method} /{request.target}")
    sys.stdout.write(f"seed {seed}: {counts.total() + len(faults)} pairs, {len(faults)} faults, {dict(counts)}\n")
    assert not faults, "\n".join(faults)
    assert min(counts["allowed by both"], counts["refused by both"]) > 400

    shown = minio.mc("anonymous", "get", "new/site", new=node.s3_settings() | {"endpoint": new})
    assert shown.replace("new/", "old/") == minio.mc("anonymous", "get", "old/site")
    minio.mc("anonymous", "set", "none", "new/site/img", new=node.s3_settings() | {"endpoint": new})
    minio.mc("anonymous", "set", "none", "new/site", new=node.s3_settings() | {"endpoint": new})
    assert [request for request in list_requests() if is_allowed(new, ANONYMOUS, request)] == []


def test_older_export_with_a_root_named_admin_keeps_its_keys_and_policy(minio: SingleMinIO, node: Node) -> None:
    minio.mc("mb", "old/site")
    minio.mc("anonymous", "set", "download", "old/site")
    account = {"secretKey": SECRET, "parent": "admin", "status": "on"}
    iam = archive(minio.folder / "iam.zip", IAM | {"svcaccts": {"app": account}})
    buckets = archive(minio.folder / "buckets.zip", {"quota": {}}, folder="site")
    command = ("migrate", "minio", str(iam), str(buckets), "--remote=minio", "--root=admin", "--yes")
    assert "any expiry of the keys app" in node.dwctl(*command).json["error"]["message"]
    node.dwctl(*command, "--accept-omissions").good()
    assert is_allowed(f"http://{node.s3}", "app", Request("PUT", "site/a", body="x"))
    assert is_allowed(f"http://{node.s3}", ANONYMOUS, Request("GET", "site/a"))
    preflight = {"origin": "https://example.com", "access-control-request-method": "GET"}
    assert is_allowed(f"http://{node.s3}", ANONYMOUS, Request("OPTIONS", "site/a", headers=preflight))
    assert node.dwctl("user", "show", "minio-admin").good().json["minio_compatible"]
    repeated = node.dwctl(*command, "--dry-run").good().json
    assert (repeated["additions"], repeated["conflicts"]) == ({}, [])


def test_move_stops_when_users_would_lose_access(minio: SingleMinIO, node: Node) -> None:
    minio.mc("mb", "old/docs")
    statements = [
        {"Effect": effect, "Principal": "*", "Action": "s3:GetObject", "Resource": ARN + resource}
        for effect, resource in (("Allow", "docs/*"), ("Deny", "docs/private/*"))
    ]
    minio.client().put_bucket_policy(
        Bucket="docs", Policy=json.dumps({"Version": "2012-10-17", "Statement": statements})
    )
    command = ("migrate", "minio", *minio.export(), "--remote=minio")
    assert node.dwctl(*command, "--yes").json["error"]["code"] == "migrate.omissions"
    command += ("--accept-omissions",)
    question = node.dwctl(*command).json["error"]["message"]
    assert "would lose access: the Deny" in question
    assert "may lose access: MinIO's root" in question
    assert node.dwctl("bucket", "list").good().json["buckets"] == []
    node.dwctl(*command, "--yes").good()
