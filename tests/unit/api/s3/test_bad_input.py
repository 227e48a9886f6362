"""Bad and odd requests from the socket to the real object service, and the status and code that AWS gives each."""

import asyncio
import base64
import hashlib
import json
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import quote, unquote_plus

import pytest
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from dwd.api.s3.options import GatewayOptions
from dwd.base.units import GIB
from dwd.meta.core.control.commands import CreateUser
from dwd.runtime.clock import SystemClock
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, Answer, Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.s3.documents import text, texts
from tests.support.s3.lifecycle import configuration, rule
from tests.support.s3.requests import begun, told
from tests.support.s3.streaming import streaming_put

REGION = "eu-west-1"
UNSIGNED = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}


@pytest.fixture
async def running(tmp_path: Path) -> AsyncIterator[Gateway]:
    options = GatewayOptions(port=0, region=REGION, customer_keys_over_http=True)
    async with object_node(tmp_path) as node, gateway(options, node.service) as made:
        await node.meta.control(CreateUser(name="alice"), deadline=soon())
        assert (await made.call("PUT", "/bkt")).status == 200
        yield made


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


async def raw(running: Gateway, request: bytes) -> Answer:
    running.forget()
    await running.send(request)
    answer = await running.receive()
    running.forget()
    return answer


def framed(framing: str, length: int) -> dict[str, str]:
    return {"x-amz-content-sha256": f"STREAMING-{framing}", "x-amz-decoded-content-length": str(length)}


async def test_neither_object_nor_part_is_stored_when_the_body_is_not_as_declared(running: Gateway) -> None:
    upload, chunks = await begun(running), b"4\r\nbody\r\n0\r\n\r\n"
    for target in ("/bkt/k", f"/bkt/k?partNumber=1&uploadId={upload}"):
        for body, headers, code in (
            (b"x", {"Content-MD5": b64(bytes(16))}, "BadDigest"),
            (b"x", {"Content-MD5": "short"}, "InvalidDigest"),
            (b"x", {"x-amz-content-sha256": "0" * 64}, "XAmzContentSHA256Mismatch"),
            (b"x", {"x-amz-checksum-sha256": b64(bytes(32))}, "BadDigest"),
            (b"x", {"x-amz-checksum-crc64nvme": b64(bytes(8))}, "BadDigest"),
            (chunks, framed("UNSIGNED-PAYLOAD-TRAILER", 5), "IncompleteBody"),
            (chunks, framed("UNSIGNED-PAYLOAD-TRAILER", 3), "IncompleteBody"),
            (chunks[:6], framed("UNSIGNED-PAYLOAD-TRAILER", 4), "IncompleteBody"),
            (b"4;chunk-signature=zz" + chunks[1:], framed("AWS4-HMAC-SHA256-PAYLOAD", 4), "IncompleteBody"),
        ):
            assert told(await running.call("PUT", target, body, headers)) == (400, code), (body, headers)
        huge = running.signed("PUT", target, headers=UNSIGNED, length=5 * GIB + 1)
        assert told(await raw(running, huge)) == (400, "EntityTooLarge")
    s3 = {"endpoint": f"http://127.0.0.1:{running.port}", "access_key": ACCESS_KEY, "secret_key": SECRET_KEY}
    status, said = await asyncio.to_thread(
        streaming_put, s3 | {"region": REGION}, "bkt", "k", bytes(140_000), tamper=True
    )
    assert (status, b"<Code>SignatureDoesNotMatch<" in said) == (403, True)
    assert (await running.call("HEAD", "/bkt/k")).status == 404
    assert texts(await running.call("GET", f"/bkt/k?uploadId={upload}"), "PartNumber") == []


async def test_header_that_comes_twice_counts_with_both_values(running: Gateway) -> None:
    head = running.signed("PUT", "/bkt/k", headers={"x-amz-meta-a": "1,2"})
    assert (await raw(running, head.replace(b"a: 1,2", b"a: 1\r\nx-amz-meta-a: 2"))).status == 200
    added = head.replace(b"a: 1,2", b"a: 1,2\r\nx-amz-meta-a: 3")
    assert told(await raw(running, added)) == (403, "SignatureDoesNotMatch")
    assert (await running.call("HEAD", "/bkt/k")).headers["x-amz-meta-a"] == "1,2"


async def test_no_header_is_injected_when_metadata_hides_a_line_break(running: Gateway) -> None:
    await running.call("PUT", "/bkt/k")
    hidden = b64(b"a\r\nX-Evil: 1")
    assert (await running.call("PUT", "/bkt/k", headers={"x-amz-meta-a": f"=?UTF-8?B?{hidden}?="})).status < 500
    answer = await running.call("GET", "/bkt/k")
    assert (answer.status, "x-evil" in answer.headers) == (200, False)


async def test_keys_of_every_plane_and_odd_paths_stay_apart_and_list_in_byte_order(running: Gateway) -> None:
    keys = [chr(plane << 16 | 0xFF21) for plane in range(17)]
    keys += ["\U0010ffff", "\u00e9", "e\u0301", "\x01\r\n\x7f", "a/b", "a//b", "a/../b", "b", "%00", "k" * 1_024]
    for key in keys:
        assert (await running.call("PUT", f"/bkt/{quote(key)}", key.encode())).status == 200, key
    for key in keys:
        assert (await running.call("GET", f"/bkt/{quote(key)}")).body == key.encode()
    for kind in ("", "&list-type=2", "&versions="):
        listed = texts(await running.call("GET", f"/bkt?encoding-type=url{kind}"), "Key")
        assert [unquote_plus(key) for key in listed] == sorted(keys, key=str.encode)


async def test_signature_can_be_replayed_only_for_its_own_request_and_time(monkeypatch: pytest.MonkeyPatch) -> None:
    async with gateway() as door:
        for target in ("/bkt", "/bkt/k", "/bkt/other"):
            await door.call("PUT", target)
        request = AWSRequest(method="GET", url="http://s3/bkt/k")
        S3SigV4QueryAuth(Credentials(ACCESS_KEY, SECRET_KEY), "s3", door.region, expires=1_800).add_auth(request)
        presigned = f"GET {request.url.removeprefix('http://s3')} HTTP/1.1\r\nHost: s3\r\n\r\n".encode()
        assert [(await raw(door, presigned)).status for _ in range(2)] == [200, 200]
        for old, new in ((b"GET", b"DELETE"), (b"/k?", b"/other?"), (b"=1800", b"=9000")):
            assert told(await raw(door, presigned.replace(old, new))) == (403, "SignatureDoesNotMatch")
        now = SystemClock().unix_ms()
        for then in (now + 3_600_000, now - 3_600_000):
            monkeypatch.setattr(SystemClock, "unix_ms", lambda _, then=then: then)
            assert told(await raw(door, presigned)) == (403, "AccessDenied")
            assert told(await door.call("GET", "/bkt/k")) == (403, "RequestTimeTooSkewed")


async def test_completion_takes_the_part_that_came_last_and_answers_the_same_again(running: Gateway) -> None:
    target, documents = f"/bkt/k?uploadId={await begun(running)}", []
    for body in (b"first", b"last"):
        etag = (await running.call("PUT", f"{target}&partNumber=1", body)).headers["etag"]
        part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        documents.append(f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode())
    assert told(await running.call("POST", target, documents[0])) == (400, "InvalidPart")
    first = await running.call("POST", target, documents[1])
    assert (await running.call("GET", "/bkt/k")).body == b"last"
    await running.call("DELETE", "/bkt/k")
    again = await running.call("POST", target, documents[1])
    assert (again.status, again.body) == (200, first.body)
    assert told(await running.call("POST", target, documents[0])) == (404, "NoSuchUpload")
    assert (await running.call("HEAD", "/bkt/k")).status == 404


async def test_customers_key_is_refused_when_it_is_missing_wrong_or_malformed(running: Gateway) -> None:
    def sse(key: bytes, digested: bytes = b"") -> dict[str, str]:
        said = {"algorithm": "AES256", "key": b64(key), "key-md5": b64(hashlib.md5(digested or key).digest())}
        return {f"x-amz-server-side-encryption-customer-{name}": value for name, value in said.items()}

    assert (await running.call("PUT", "/bkt/k", b"x", sse(bytes(32)))).status == 200
    assert told(await running.call("GET", "/bkt/k")) == (400, "InvalidRequest")
    assert told(await running.call("GET", "/bkt/k", headers=sse(b"w" * 32))) == (403, "AccessDenied")
    for headers in (sse(b"short"), sse(bytes(32), b"another")):
        assert told(await running.call("GET", "/bkt/k", headers=headers)) == (400, "InvalidArgument")


async def test_earliest_expiry_is_told_when_lifecycle_rules_overlap(running: Gateway) -> None:
    sooner = rule("<Expiration><Days>1</Days></Expiration>", id_="soon", filter_="<Filter><Prefix>a</Prefix></Filter>")
    assert (await running.call("PUT", "/bkt?lifecycle", configuration(rule(id_="late"), sooner))).status == 200
    for key, winner in (("a", "soon"), ("b", "late")):
        assert f'rule-id="{winner}"' in (await running.call("PUT", f"/bkt/{key}")).headers["x-amz-expiration"]


async def test_policy_is_malformed_when_its_json_is_deep(running: Gateway) -> None:
    deep = b'{"Statement":' + b"[" * 9_000 + b"]" * 9_000 + b"}"
    assert told(await running.call("PUT", "/bkt?policy", deep)) == (400, "MalformedPolicy")


async def test_location_is_the_configured_region(running: Gateway) -> None:
    assert text(await running.call("GET", "/bkt?location"), "LocationConstraint") == REGION


@pytest.mark.parametrize("header", ["x-amz-server-side-encryption", "x-amz-server-side-encryption-customer-algorithm"])
async def test_unknown_encryption_is_denied_where_the_policy_wants_another(running: Gateway, header: str) -> None:
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::bkt/guarded"}
    condition = {"StringNotEquals": {f"s3:{header}": "AES256"}}
    policy = {"Version": "2012-10-17", "Statement": [{**denial, "Condition": condition}]}
    assert (await running.call("PUT", "/bkt?policy", json.dumps(policy).encode())).status == 204
    for method, query, more in (("PUT", "", {}), ("POST", "?uploads", {}), ("PUT", "", {"x-amz-copy-source": "bkt/k"})):
        for key, status in (("guarded", 403), ("free", 400)):
            answer = await running.call(method, f"/bkt/{key}{query}", headers={header: "AES192", **more})
            assert answer.status == status
