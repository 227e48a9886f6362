"""Sends varied, ordinary requests to a real MinIO and to dwd in MinIO mode, and compares the answers and events.

MATRIX_SEEDS lists the seeds, separated by commas. With `-s`, each prints its differences with their reasons.
"""

import base64
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from random import Random  # noqa: TID251 - seeded, in a test
from typing import Any
from urllib.parse import quote

import pytest
from botocore.auth import HmacV1Auth, S3SigV4Auth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from perf.peers.minio import ENVIRONMENT, SingleMinIO
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node
from tests.support.daemons.stand_in import initialise_node

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
Server = dict[str, Any]
SEEDS = [int(seed) for seed in os.environ.get("MATRIX_SEEDS", "1,2,3").split(",")]
DIFFERENCES = {
    "versionId=: 200 .* -> 400": "as on AWS, a lost version ID must not select the current version",
    "x-amz-acl:none: 200 -> 400": "MinIO ignores any value; dwd reports one that is not a canned ACL",
    "x-amz-grant-read:id=other: 200 -> 400": "MinIO reports success, but the named user gets no access",
    "^acl public-read: 501 .* -> 200": "dwd takes a canned ACL wherever it is sent, and grants nothing",
    "continuation-token=: 400 .* -> 200": "as on AWS, an empty token starts the listing",
    "^lifecycle <Abort.*: 400 .* -> 200": "MinIO lacks this lifecycle action",
    "^lifecycle .*: 400 InvalidArgument -> 400 MalformedXML": "both refuse the rule, with different codes",
    "^lifecycle .*(AllVersions>true|DelMarker).*: 200 -> 400": "dwd lacks these actions, and names them",
    "^versioning .*ExcludeFolders.*: 200 -> 501": "dwd keeps versions of all keys, and names the option",
    "^anonymous GET .*versions: 200 -> 403": "a Deny on either kind of listing refuses listing versions",
    "lock-mode:: 400 InvalidRequest -> 400 InvalidArgument": "both refuse an empty mode, with different codes",
}
"""The reason for each known difference, by a pattern for "REQUEST: MINIO'S ANSWER -> DWD'S ANSWER"."""
REGIONS = ("us-east-1", "auto", "eu-west-1", "dummy", "US", "")
KEYS = ("plain.txt", "a b+c", "dir/é", "50%", "x=1&y", "(1)~!")
WRITE_HEADERS = """
    x-amz-acl:private x-amz-acl:public-read x-amz-acl:public-read-write x-amz-acl:authenticated-read x-amz-acl:
    x-amz-acl:bucket-owner-read x-amz-acl:bucket-owner-full-control x-amz-acl:none x-amz-grant-read:id=other
    x-amz-grant-read: x-amz-storage-class: x-amz-storage-class:STANDARD x-amz-storage-class:REDUCED_REDUNDANCY
    x-amz-tagging: x-amz-tagging:a=b&c= x-amz-meta-a: x-amz-meta-a_b:c content-type: content-type:text/plain
    cache-control: cache-control:no-cache content-encoding: content-encoding:identity content-disposition:
    content-language: expires: expires:0 x-amz-website-redirect-location: x-amz-security-token: if-match: if-none-match:
    x-amz-server-side-encryption: x-amz-server-side-encryption:AES256 x-amz-object-lock-mode: x-amz-request-payer:
    x-amz-checksum-algorithm: x-amz-checksum-crc32: x-amz-expected-bucket-owner: x-amz-metadata-directive:
"""
READ_HEADERS = """
    range: range:bytes=0- range:bytes=1-3 range:bytes=-2 range:bytes=2-999 range:bytes=999- if-match: if-match:*
    if-match:"other" if-none-match: if-none-match:* if-modified-since: if-unmodified-since: x-amz-checksum-mode:
    x-amz-checksum-mode:ENABLED x-amz-acl:public-read x-amz-request-payer:requester x-amz-storage-class:STANDARD
"""
BUCKET_QUERIES = """
    location versioning acl uploads versions tagging cors encryption object-lock notification list-type=2 max-keys=0
    max-keys= max-keys=5000 prefix=&delimiter=&marker= delimiter=%2F encoding-type= encoding-type=url
    list-type=2&start-after= list-type=2&fetch-owner= list-type=2&continuation-token= uploads&max-uploads=
    versions&key-marker=&version-id-marker= uploads&key-marker=&upload-id-marker=
"""
DAYS = "<Expiration><Days>30</Days></Expiration>"
RULES = (
    *(
        scope + DAYS
        for scope in ("", "<ID/>", "<Filter/>", "<Prefix/>", "<Prefix/><Filter><Prefix>a</Prefix></Filter>")
    ),
    "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>",
    "<Expiration><Days>30</Days><ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker></Expiration>",
    "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>",
)
POLICY_ACTIONS = """
    * Get* GetObject GetObjectVersion PutObject DeleteObject ListBucket ListBucketVersions HeadBucket CreateBucket
    ListenBucketNotification ListAllMyBuckets PutObjectAcl getobject Nothing
"""
LIFECYCLE_FILTERS = ("", "<Filter/>", "<Prefix>z</Prefix>", "<Filter><Prefix>z</Prefix></Filter>")
LIFECYCLE_ACTIONS = (
    *(
        f"<Expiration>{content}</Expiration>"
        for content in (
            "<Days>0</Days>",
            "<Days>7</Days>",
            "<Date>2099-01-01T00:00:00Z</Date>",
            "<Date>2099-01-01T01:00:00Z</Date>",
            "<ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker>",
            "<Days>7</Days><ExpiredObjectAllVersions>false</ExpiredObjectAllVersions>",
            "<Days>7</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions>",
        )
    ),
    "<NoncurrentVersionExpiration><NewerNoncurrentVersions>3</NewerNoncurrentVersions></NoncurrentVersionExpiration>",
    "<Expiration/><NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration>",
    "<DelMarkerExpiration><Days>7</Days></DelMarkerExpiration>",
    "<Transition><Days>7</Days><StorageClass>NOWHERE</StorageClass></Transition>",
)
CONFIGURATIONS = (
    ("tagging", "Tagging", "<TagSet><Tag><Key>a</Key><Value/></Tag></TagSet>"),
    ("tagging", "Tagging", "<TagSet/>"),
    ("versioning", "VersioningConfiguration", "<Status>Suspended</Status>"),
    ("versioning", "VersioningConfiguration", "<Status>On</Status>"),
    ("versioning", "VersioningConfiguration", "<Status>Enabled</Status>"),
    ("versioning", "VersioningConfiguration", "<Status>Enabled</Status><ExcludeFolders>true</ExcludeFolders>"),
    ("notification", "NotificationConfiguration", ""),
    ("object-lock", "ObjectLockConfiguration", "<ObjectLockEnabled>Enabled</ObjectLockEnabled>"),
)


@dataclass(frozen=True)
class Request:
    name: str
    method: str
    target: str
    headers: dict[str, str] = field(default_factory=dict)
    body: str = ""


class SignsExpect(S3SigV4Auth):  # type: ignore[misc]  # botocore has no types
    """Signs a header that a proxy then removes."""

    def headers_to_sign(self, request: Any) -> Any:
        headers = super().headers_to_sign(request)
        headers["expect"] = "100-continue"
        return headers


def generate_requests(rng: Random, bucket: str) -> Iterator[Request]:
    yield Request("create", "PUT", bucket, {"x-amz-acl": rng.choice(("", "private", "public-read"))})
    paths = [f"{bucket}/{quote(key)}" for key in KEYS]
    yield from (Request("put", "PUT", path, body=rng.randbytes(rng.randint(3, 99)).hex()) for path in paths)
    for number, line in enumerate(WRITE_HEADERS.split()):
        path, headers = rng.choice(paths), dict([line.split(":")])
        yield Request(f"put {line}", "PUT", f"{path}{number}", headers, "x" * rng.choice((0, 9, 20_000)))
        yield Request(f"copy {line}", "PUT", f"{path}{number}c", headers | {"x-amz-copy-source": path})
        yield Request(f"multipart {line}", "POST", f"{path}{number}m?uploads", headers)
        yield Request("anonymous", rng.choice(("GET", "PUT", "DELETE")), f"{path}{number}")
    for line in READ_HEADERS.split():
        yield Request(f"read {line}", rng.choice(("GET", "HEAD")), rng.choice(paths), dict([line.split(":")]))
    for query in ("versionId=", "versionId=null", "partNumber=1", "response-content-type=a", "x-id=GetObject"):
        yield Request(f"read ?{query}", "GET", f"{rng.choice(paths)}?{query}")
    yield from (Request(f"bucket ?{query}", "GET", f"{bucket}?{query}") for query in BUCKET_QUERIES.split())
    for target in (bucket, rng.choice(paths)):
        yield from (
            Request(f"acl {acl}", "PUT", f"{target}?acl", {"x-amz-acl": acl}) for acl in ("private", "public-read")
        )
        yield Request("anonymous", "GET", target)
    for rule in RULES:
        body = f"<LifecycleConfiguration><Rule><Status>Enabled</Status>{rule}</Rule></LifecycleConfiguration>"
        yield Request(f"lifecycle {rule}", "PUT", f"{bucket}?lifecycle", body=body)
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/d*"}
    policy = rng.choice(("\n", "  ", "\r\n\t")) + json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    yield Request("policy", "PUT", f"{bucket}?policy", body=policy)
    for name, method in (("anonymous", "GET"), ("delete", "DELETE"), ("read deleted", "GET")):
        yield from (Request(name, method, path) for path in paths)
    yield from (Request("existing bucket", method, bucket) for method in ("HEAD", "PUT", "DELETE"))


def send(server: Server, request: Request, signer: Any, region: str) -> str:
    """Returns the status, with the error code or with the digest of the data that was read."""
    body, endpoint = request.body.encode(), server["endpoint"]
    digest = {"content-md5": base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()}
    signed = AWSRequest(request.method, f"{endpoint}/{request.target}", request.headers | (digest if body else {}))
    signed.data = b"" if signer is S3SigV4QueryAuth else body
    if request.name != "anonymous":
        signer(Credentials(server["access_key"], server["secret_key"]), "s3", region).add_auth(signed)
    with closing(HTTPConnection(endpoint.removeprefix("http://"), timeout=60)) as connection:
        connection.request(request.method, signed.url.removeprefix(endpoint), body, dict(signed.headers))
        answer = connection.getresponse()
        content = answer.read()
    data = [hashlib.sha256(content).hexdigest()[:8]] if request.name.startswith("read") else []
    return " ".join([str(answer.status), *(re.findall("<Code>(.*?)<", content.decode()) or data)])


@pytest.fixture(scope="module")
def messages() -> dict[str, list[Any]]:
    """The webhook's messages, by their Authorization header."""
    return {"Bearer old-token": [], "Bearer new-token": []}


@pytest.fixture(scope="module")
def webhook(messages: dict[str, list[Any]]) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            messages[self.headers["Authorization"]].append(json.loads(body))
            self.send_response_only(200)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture(scope="module")
def minio(tmp_path_factory: pytest.TempPathFactory, webhook: str) -> Iterator[Server]:
    if not SingleMinIO.installed():
        pytest.skip("minio and mc are not on PATH: see docs/development.md#testing")
    server = SingleMinIO(tmp_path_factory.mktemp("minio"))
    try:
        with pytest.MonkeyPatch.context() as patch:
            for name, value in (("ENABLE", "on"), ("ENDPOINT", webhook), ("AUTH_TOKEN", "old-token")):
                patch.setitem(ENVIRONMENT, f"MINIO_NOTIFY_WEBHOOK_{name}_hook", value)
            server.up()
        yield server.s3
    finally:
        server.down()


@pytest.fixture(scope="module")
def servers(minio: Server, tmp_path_factory: pytest.TempPathFactory, webhook: str) -> Iterator[list[Server]]:
    node = Node(
        tmp_path_factory.mktemp("dwd"),
        extra="[gateway]\nworkers = 1\n[s3]\nsignature_v2 = true\nuploads_without_hash = true\n",
    )
    node.init()
    (token := tmp_path_factory.mktemp("hook") / "token").write_text("new-token")
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        node.dwctl("settings", "set", "objects.minio_compatible", "on", "--yes").good()
        keys = ("--access-key=webhook:minio", f"--secret-file={token}")
        node.dwctl("remote", "add", "hook", "--endpoint", webhook, *keys).good()
        yield [minio, node.s3_settings() | {"endpoint": f"http://{node.s3}"}]


@pytest.mark.parametrize("seed", SEEDS)
def test_every_difference_has_a_reason(servers: list[Server], seed: int) -> None:
    rng, reasons, unexplained = Random(seed), Counter[str](), []
    for request in generate_requests(rng, f"seed-{seed}"):
        signer, region = rng.choice((S3SigV4Auth, S3SigV4QueryAuth, SignsExpect, HmacV1Auth)), rng.choice(REGIONS)
        old, new = (send(server, request, signer, region) for server in servers)
        line = f"{request.name}: {old} -> {new}"
        if old == new:
            reasons["both accept" if new.startswith("2") else "both refuse"] += 1
        elif reason := next((why for pattern, why in DIFFERENCES.items() if re.search(pattern, line)), ""):
            reasons["differ"] += 1
            sys.stdout.write(f"{line}: {reason}\n")
        else:
            unexplained.append(f"{line} ({signer.__name__}, {region!r})")
    sys.stdout.write(f"seed {seed}: {dict(reasons)}\n")
    assert not unexplained, "\n".join(unexplained)
    assert reasons["both accept"] > 140


@pytest.fixture(scope="module")
def stand_in(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    node = Node(tmp_path_factory.mktemp("stand-in"), extra="[gateway]\nworkers = 1\n")
    initialise_node(node, as_minio=True)
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        yield node.s3_settings() | {"endpoint": f"http://{node.s3}"}


def generate_policies(rng: Random, bucket: str) -> Iterator[dict[str, Any]]:
    arn = f"arn:aws:s3:::{bucket}"
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": [arn, f"{arn}/*"]}
    changes: list[dict[str, Any]] = [
        *({"Action": f"s3:{action}"} for action in POLICY_ACTIONS.split()),
        *({"Principal": who} for who in ({"AWS": "*"}, {"AWS": ["*"]}, {"AWS": "nobody"}, "nobody", {})),
        *({"Resource": name} for name in (arn, f"{arn}/a*", f"{arn}*", "arn:aws:s3:::*", f"{arn}x/*", bucket)),
        *({"Condition": test} for test in ({"Bool": {"aws:SecureTransport": "false"}}, {"Odd": {"a": "b"}})),
        {"Sid": ""},
        {"Effect": "allow"},
    ]
    for change in changes:
        denial = public | {"Effect": "Deny", "Action": rng.choice(("s3:PutObject", "s3:ListBucket", "s3:GetObject"))}
        yield {"Version": "2012-10-17", "Statement": [public | change, *[denial] * rng.randint(0, 1)]}
    yield {"ID": "a", "Version": "2012-10-17", "Statement": [public]}
    yield {"version": "2012-10-17", "statement": [{name.lower(): value for name, value in public.items()}]}
    yield {"Version": "2012-10-17", "Statement": []}


def generate_set_up_calls(rng: Random, bucket: str) -> Iterator[Request]:
    yield Request("create", "PUT", bucket, {"x-amz-bucket-object-lock-enabled": rng.choice(("true", "false"))})
    yield Request("put", "PUT", f"{bucket}/a%2Bb", body="x")
    yield Request("copy", "PUT", f"{bucket}/a", {"x-amz-copy-source": f"{bucket}/a+b"})
    for policy in map(json.dumps, generate_policies(rng, bucket)):
        yield Request(f"policy {policy}", "PUT", f"{bucket}?policy", body=policy)
        for method, path in (("GET", ""), ("GET", "?versions"), ("GET", "/a"), ("PUT", "/b"), ("DELETE", "/c")):
            yield from (Request(name, method, bucket + path) for name in ("anonymous", "signed"))
        yield Request("remove policy", "DELETE", f"{bucket}?policy")
    for action in LIFECYCLE_ACTIONS:
        rule = f"<Rule><Status>Enabled</Status>{rng.choice(LIFECYCLE_FILTERS)}{action}</Rule>"
        body = f"<LifecycleConfiguration>{rule}</LifecycleConfiguration>"
        yield Request(f"lifecycle {action}", "PUT", f"{bucket}?lifecycle", body=body)
    for query, root, content in CONFIGURATIONS:
        yield Request(f"{query} {content}", "PUT", f"{bucket}?{query}", body=f"<{root}>{content}</{root}>")
    for query in ("lifecycle", "tagging", "encryption", "policy"):
        yield from (Request(f"{method} {query}", method, f"{bucket}?{query}") for method in ("DELETE", "DELETE"))


@pytest.mark.parametrize("seed", SEEDS)
def test_stand_in_answers_set_up_calls_alike(minio: Server, stand_in: Server, seed: int) -> None:
    rng, counts, unexplained = Random(seed), Counter[str](), []
    for request in generate_set_up_calls(rng, f"set-up-{seed}"):
        signer = S3SigV4Auth if "?" in request.target else rng.choice((S3SigV4Auth, HmacV1Auth))
        old, new = (send(server, request, signer, "us-east-1") for server in (minio, stand_in))
        line = f"{request.name} {request.method} /{request.target}: {old} -> {new}"
        is_alike = old.startswith("2") == new.startswith("2")
        counts[f"both {'accept' if new.startswith('2') else 'refuse'}" if is_alike else "differ"] += 1
        if not (is_alike or any(re.search(pattern, line) for pattern in DIFFERENCES)):
            unexplained.append(line)
    sys.stdout.write(f"seed {seed}: {dict(counts)}\n")
    assert not unexplained, "\n".join(unexplained)
    assert min(counts["both accept"], counts["both refuse"]) > 100


@pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")
def test_curl_uploads_and_downloads(servers: list[Server], tmp_path: Path) -> None:
    (file := tmp_path / "file").write_bytes(data := Random(1).randbytes(2_000_000))
    for server in servers:
        curl = ["curl", "-fsS", "--aws-sigv4", "aws:amz:auto:s3", "-u", "{access_key}:{secret_key}".format(**server)]
        url = f"{server['endpoint']}/curl"
        steps = (["-XPUT", url], ["-T", str(file), f"{url}/a"], [f"{url}/a"], ["-XDELETE", f"{url}/a"])
        assert [subprocess.check_output([*curl, *step], timeout=60) for step in steps] == [b"", b"", data, b""]
        subprocess.check_call([*curl, "-H", "x-amz-content-sha256:UNSIGNED-PAYLOAD", *steps[1]], timeout=60)


def flatten(value: Any, path: str = "") -> dict[str, Any]:
    """Returns a message's fields by path, with only the type of those that depend on the server."""
    if isinstance(value, dict | list):
        items = value.items() if isinstance(value, dict) else enumerate(value)
        return {name: leaf for key, item in items for name, leaf in flatten(item, f"{path}/{key}").items()}
    if re.search("responseElements/(x-minio|content-length)", path):
        return {}
    varies = re.search("[rR]egion|eventTime|principalId|responseElements|sequencer|userAgent|versionId", path)
    return {path: type(value) if varies else value}


def test_events_have_minios_form(servers: list[Server], messages: dict[str, list[Any]]) -> None:
    rule = {"QueueArn": "arn:minio:sqs::hook:webhook", "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]}
    bucket, key = {"Bucket": "events"}, "dir/a b+é"
    for server in servers:
        s3 = client_at(server, server["endpoint"])
        s3.create_bucket(**bucket)
        s3.put_bucket_versioning(**bucket, VersioningConfiguration={"Status": "Enabled"})
        earlier = s3.put_object(**bucket, Key="earlier")
        s3.put_bucket_notification_configuration(**bucket, NotificationConfiguration={"QueueConfigurations": [rule]})
        s3.put_object(**bucket, Key=key, Body=b"x", ContentType="a/b", CacheControl="no-cache", Metadata={"a-b_c": "d"})
        s3.copy_object(**bucket, Key="copy", CopySource={**bucket, "Key": key})
        s3.delete_object(**bucket, Key=key)
        s3.delete_object(**bucket, Key="earlier", VersionId=earlier["VersionId"])
    until("all events have come", lambda: all(len(received) >= 4 for received in messages.values()))
    old, new = (flatten({one["EventName"]: one for one in received}) for received in messages.values())
    assert new == old
