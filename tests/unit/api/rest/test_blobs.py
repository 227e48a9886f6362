"""Blobs and their buckets over HTTP."""

import asyncio
import base64
import hashlib
import json
from collections.abc import AsyncIterator
from typing import Any
from urllib.parse import unquote

import pytest

from dwd.api.rest.blobs.batches import BLOB_BYTES_MAX, BODY_BYTES_MAX
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import GIB
from dwd.meta.core.control.rows import TokenRole
from tests.support.fakes.rest import Answer, Rest, rest

BLOB = "/api/v1/blobs/photos/a.txt"
PAGE = "/api/v1/blobs/photos"


@pytest.fixture
async def api() -> AsyncIterator[Rest]:
    """With ann's bucket photos."""
    async with rest() as made:
        assert (await made.call("PUT", PAGE)).status == 201
        yield made


def lines(answer: Answer) -> list[Any]:
    assert answer.headers["Content-Type"] == "application/jsonl"
    return [json.loads(line) for line in answer.body.splitlines()]


async def test_blob_comes_back_as_it_was_stored(api: Rest) -> None:
    said = {"Content-Type": "text/x", "Cache-Control": "no-cache", "X-Meta-Colour": "blau", "X-Amz-Meta-Other": "x"}
    stored = await api.call("PUT", BLOB, b"hello", said)
    etag = hashlib.md5(b"hello").hexdigest()
    assert (stored.status, stored.headers["ETag"]) == (201, f'"{etag}"')
    assert {**stored.json, "modified": ""} == {"key": "a.txt", "size": 5, "etag": etag, "modified": "", "version": ""}
    for method, body in (("GET", b"hello"), ("HEAD", b"")):
        answer = await api.call(method, BLOB)
        assert (answer.status, answer.body, answer.headers["Content-Length"]) == (200, body, "5")
        told = {name: answer.headers.get(name) for name in said}
        assert told == {**said, "X-Amz-Meta-Other": None}
    assert (await api.call("PUT", BLOB, b"again")).status == 200
    assert (await api.call("DELETE", BLOB)).status == 204
    assert (await api.call("GET", BLOB)).code == "objects.no_such_key"
    assert (await api.call("DELETE", BLOB)).status == 204


@pytest.mark.parametrize("key", ["a//b", "a/../b", "%2F", "ü%20+%25", "a:get", "a%2f..%2fetc", "x?y", "%0A"])
async def test_key_is_taken_as_it_stands_in_the_path(api: Rest, key: str) -> None:
    key = key.replace("?", "%3F").replace("ü", "%C3%BC")
    path = f"{PAGE}/{key}"
    assert (await api.call("PUT", path, b"x")).status == 201
    (found,) = (await api.call("GET", PAGE)).json["blobs"]
    assert found["key"] == unquote(key)
    assert (await api.call("GET", path)).body == b"x"


@pytest.mark.parametrize(
    ("headers", "status", "body", "span"),
    [
        ({"Range": "bytes=1-2"}, 206, b"el", "bytes 1-2/5"),
        ({"Range": "bytes=-2"}, 206, b"lo", "bytes 3-4/5"),
        ({"Range": "bytes=1-2,3-4"}, 200, b"hello", None),
        ({"Range": "bytes=1-2", "If-Range": '"old"'}, 200, b"hello", None),
        ({"If-None-Match": '"5d41402abc4b2a76b9719d911017c592"'}, 304, b"", None),
        ({"If-Match": '"5d41402abc4b2a76b9719d911017c592"'}, 200, b"hello", None),
    ],
)
async def test_range_and_conditions_of_a_read(
    api: Rest, headers: dict[str, str], status: int, body: bytes, span: str | None
) -> None:
    await api.call("PUT", BLOB, b"hello")
    answer = await api.call("GET", BLOB, headers=headers)
    assert (answer.status, answer.body, answer.headers.get("Content-Range")) == (status, body, span)


async def test_range_outside_is_refused_with_the_size(api: Rest) -> None:
    await api.call("PUT", BLOB, b"hello")
    answer = await api.call("GET", BLOB, headers={"Range": "bytes=5-"})
    assert (answer.status, answer.code) == (416, "objects.range_not_satisfiable")
    assert answer.headers["Content-Range"] == "bytes */5"


async def test_writes_keep_to_their_conditions(api: Rest) -> None:
    new = {"If-None-Match": "*"}
    assert (await api.call("PUT", BLOB, b"one", new)).status == 201
    assert (await api.call("PUT", BLOB, b"two", new)).code == "objects.precondition_failed"
    assert (await api.call("PUT", BLOB, b"two", {**new, "If-Match": "*"})).code == "rest.condition"
    wrong = {"If-Match": '"other"'}
    for refused in (await api.call("PUT", BLOB, b"two", wrong), await api.call("DELETE", BLOB, headers=wrong)):
        assert (refused.status, refused.code) == (412, "objects.precondition_failed")
    assert (await api.call("GET", BLOB)).body == b"one"


async def test_condition_that_is_no_utf_8_is_refused(api: Rest) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", api.port)
    head = f"PUT {BLOB} HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer {api.word}\r\nContent-Length: 0\r\nIf-Match: "
    writer.write(head.encode() + b"\xff\r\n\r\n")
    assert b" 400 " in await reader.readline()
    writer.close()


async def test_request_with_an_idempotency_key_is_answered_as_at_first(api: Rest) -> None:
    once = {"Idempotency-Key": "k1", "If-None-Match": "*"}
    first = await api.call("PUT", BLOB, b"one", once)
    again = await api.call("PUT", BLOB, b"one", once)
    assert (again.status, again.json, again.headers["ETag"]) == (201, first.json, first.headers["ETag"])
    other = await api.call("PUT", BLOB, b"two", once)
    assert (other.status, other.code) == (422, "objects.idempotency_key_reused")
    assert (await api.call("PUT", BLOB, b"x", {"Idempotency-Key": "k" * 256})).code == "rest.idempotency_key"


async def test_body_must_be_what_its_digest_says(api: Rest) -> None:
    digest = base64.b64encode(hashlib.sha256(b"hello").digest()).decode()
    good = {"Content-Digest": f"md5=:x:, sha-256=:{digest}:"}
    assert (await api.call("PUT", BLOB, b"hello", good)).status == 201
    assert (await api.call("PUT", BLOB, b"other", good)).code == "rest.digest_mismatch"
    assert (await api.call("PUT", BLOB, b"other", {"Content-Digest": "md5=:x:"})).code == "rest.invalid_digest"
    assert (await api.call("GET", BLOB)).body == b"hello"


@pytest.mark.parametrize(
    ("headers", "code"),
    [
        ({"X-Meta-A": "a" * 3_000}, "objects.metadata_too_large"),
        ({"X-Meta-A": "a" * 5_000}, "rest.invalid_header"),
        ({"If-Match": ",".join(["a"] * 65)}, "rest.invalid_header"),
        ({"If-Match": "a", "If-None-Match": "*"}, "rest.condition"),
        ({"Content-MD5": "x"}, "rest.invalid_digest"),
        ({"Content-MD5": "XrY7u+Ae7tCTyyK7j1rNww=="}, "rest.digest_mismatch"),
        ({"Content-Length": str(5 * GIB + 1)}, "objects.too_large"),
    ],
)
async def test_refusal_does_not_speak_of_s3(api: Rest, headers: dict[str, str], code: str) -> None:
    answer = await api.call("PUT", BLOB, b"hello", headers)
    assert (400 <= answer.status < 500, answer.code) == (True, code)


async def test_blob_is_taken_from_who_does_not_know_its_length(api: Rest) -> None:
    async def pieces() -> AsyncIterator[bytes]:
        yield b"hel"
        yield b"lo"

    assert (await api.call("PUT", BLOB, pieces(), {"Idempotency-Key": "k"})).json["size"] == 5
    assert (await api.call("GET", BLOB)).body == b"hello"


async def test_large_blob_is_streamed_both_ways(api: Rest) -> None:
    data = bytes(range(256)) * (2 * BLOCK_BYTES // 256 + 3)
    assert (await api.call("PUT", BLOB, data)).json["size"] == len(data)
    assert (await api.call("GET", BLOB)).body == data


async def test_pages_hold_every_blob_once_and_group_by_a_delimiter(api: Rest) -> None:
    keys = ["a/1", "a/2", "b/1", "c", "d"]
    for key in keys:
        await api.call("PUT", f"{PAGE}/{key}", b"x")
    found: list[str] = []
    cursor: str | None = ""
    while cursor is not None:
        page = (await api.call("GET", f"{PAGE}?limit=2&cursor={cursor}")).json
        found += [blob["key"] for blob in page["blobs"]]
        cursor = page["next"]
    assert found == keys
    page = (await api.call("GET", f"{PAGE}?delimiter=/")).json
    assert (page["prefixes"], [blob["key"] for blob in page["blobs"]]) == (["a/", "b/"], ["c", "d"])
    assert [b["key"] for b in (await api.call("GET", f"{PAGE}?prefix=a%2F")).json["blobs"]] == ["a/1", "a/2"]


@pytest.mark.parametrize(
    ("query", "code"),
    [
        ("limit=0", "rest.bad_query"),
        ("limit=1001", "rest.bad_query"),
        ("limit=x", "rest.bad_query"),
        ("limit=1_0", "rest.bad_query"),
        ("limit=1&limit=2", "rest.bad_query"),
        ("max-keys=3", "rest.bad_query"),
        ("cursor=zzz", "rest.bad_cursor"),
        ("prefix=%FF", "rest.bad_target"),
    ],
)
async def test_query_is_refused_when_it_would_be_ignored_or_misread(api: Rest, query: str, code: str) -> None:
    answer = await api.call("GET", f"{PAGE}?{query}")
    assert (answer.status, answer.code) == (400, code)


async def test_many_blobs_are_read_and_deleted_at_once(api: Rest) -> None:
    await api.call("PUT", f"{PAGE}/a", b"one", {"X-Meta-n": "1", "Content-Type": "text/x"})
    await api.call("PUT", f"{PAGE}/big", b"x" * (BLOB_BYTES_MAX + 1))
    keys = ["a", "none", "big", "a"] * 5
    found = lines(await api.call("POST", f"{PAGE}:get", {"keys": keys}))
    assert [line["key"] for line in found] == keys
    whole, none, big, again = found[:4]
    assert whole == again
    assert base64.b64decode(whole["content"]) == b"one"
    assert (whole["content_type"], whole["metadata"], whole["blob"]["size"]) == ("text/x", {"n": "1"}, 3)
    assert (none["problem"]["code"], big["problem"]["code"]) == ("objects.no_such_key", "rest.too_large_for_batch")
    told = (await api.call("POST", f"{PAGE}:delete", {"keys": ["a", "none", "k" * 1025]})).json
    assert told["deleted"] == ["a", "none"]
    assert [one["problem"]["code"] for one in told["failed"]] == ["objects.key_too_long"]
    assert [blob["key"] for blob in (await api.call("GET", PAGE)).json["blobs"]] == ["big"]


@pytest.mark.parametrize(
    ("body", "headers", "code"),
    [
        (b"", {}, "rest.bad_body"),
        (b"[" * 100_000, {}, "rest.bad_body"),
        (b'{"keys": []}', {}, "rest.bad_body"),
        (b'{"keys": ["a"], "quiet": true}', {}, "rest.bad_body"),
        (b'{"keys": [1]}', {}, "rest.bad_body"),
        (json.dumps({"keys": ["a"] * 1001}).encode(), {}, "rest.bad_body"),
        (b"x" * (BODY_BYTES_MAX + 1), {}, "rest.body_too_large"),
        (b"<keys/>", {"Content-Type": "text/xml"}, "rest.media_type"),
    ],
)
async def test_batch_is_refused_whole_when_it_is_not_as_declared(
    api: Rest, body: bytes, headers: dict[str, str], code: str
) -> None:
    answer = await api.call("POST", f"{PAGE}:delete", body, {"Content-Type": "application/json", **headers})
    assert answer.code == code
    assert 400 <= answer.status < 500


async def test_buckets_are_made_once_listed_and_deleted_when_empty(api: Rest) -> None:
    assert (await api.call("PUT", PAGE)).status == 200
    assert (await api.call("PUT", "/api/v1/blobs/notes")).status == 201
    assert (await api.call("PUT", "/api/v1/blobs/X")).code == "objects.invalid_bucket_name"
    first = (await api.call("GET", "/api/v1/blobs?limit=1")).json
    rest_of = (await api.call("GET", f"/api/v1/blobs?after={first['next']}")).json
    assert [one["name"] for one in first["buckets"] + rest_of["buckets"]] == ["notes", "photos"]
    assert rest_of["next"] is None
    other = api.tokens.add(user="bob")
    assert (await api.call("PUT", PAGE, token=other)).status == 409
    await api.call("PUT", BLOB, b"x")
    assert (await api.call("DELETE", PAGE)).code == "objects.bucket_not_empty"
    await api.call("DELETE", BLOB)
    assert (await api.call("DELETE", PAGE)).status == 204
    assert (await api.call("GET", PAGE)).code == "objects.no_such_bucket"


async def test_operators_make_buckets_by_their_own_api(api: Rest) -> None:
    admin = api.tokens.add(TokenRole.ADMIN)
    assert (await api.call("PUT", "/api/v1/blobs/new-one", token=admin)).code == "rest.no_user"
    assert (await api.call("PUT", BLOB, b"x", token=admin)).status == 201
