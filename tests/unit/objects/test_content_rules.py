"""Rules of a bucket, kept whatever way an object takes into it: through the S3 listener and the real object service."""

import gzip
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest

from dwd.base.errors import InvalidArgument, Unavailable
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.control.documents import RULES
from dwd.objects.core.content_rules import ContentRules, decode_rules, encode_rules, reset_rules
from dwd.objects.core.content_validator import DOCUMENT_BYTES_MAX
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.gateway import ALICE, Answer, Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.objects.bodies import ADMIN, Pieces

PNG = b"\x89PNG\r\n\x1a\n" + bytes(600)
HTML = b"<html><script>alert(1)</script>" + b" " * 600
PART_BYTES_MIN = 5 * 1024**2


class Client:
    """Requests to the bucket `ruled`, whose rules each test sets."""

    def __init__(self, node: ObjectNode, running: Gateway) -> None:
        self.node, self.running = node, running

    async def rule(self, **rules: Any) -> None:
        document = encode_rules(ContentRules(**rules))
        await self.node.service.set_document(ADMIN, "ruled", RULES, document, deadline=soon())

    async def put(self, key: str, body: bytes, content_type: str = "text/plain", **headers: str) -> Answer:
        sent = {"Content-Type": content_type, **{name.replace("_", "-"): value for name, value in headers.items()}}
        return await self.running.call("PUT", f"/ruled/{key}", body, sent)

    async def copy(self, source: str, key: str, **headers: str) -> Answer:
        sent = {"x-amz-copy-source": source, **{name.replace("_", "-"): value for name, value in headers.items()}}
        return await self.running.call("PUT", f"/ruled/{key}", headers=sent)

    async def upload(self, key: str, *parts: bytes, content_type: str = "text/plain") -> Answer:
        """An upload in parts, each of them numbered from 3 on."""
        made = await self.running.call("POST", f"/ruled/{key}?uploads=", headers={"Content-Type": content_type})
        if made.status != 200:
            return made
        upload = made.body.split(b"<UploadId>")[1].split(b"<")[0].decode()
        listed = ""
        for number, part in enumerate(parts, start=3):
            sent = await self.running.call("PUT", f"/ruled/{key}?partNumber={number}&uploadId={upload}", part)
            if sent.status != 200:
                return sent
            listed += f"<Part><PartNumber>{number}</PartNumber><ETag>{sent.headers['etag']}</ETag></Part>"
        document = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()
        return await self.running.call("POST", f"/ruled/{key}?uploadId={upload}", document)

    async def keys(self) -> int:
        return (await self.running.call("GET", "/ruled")).body.count(b"<Key>")


@pytest.fixture
async def client(node: ObjectNode) -> AsyncIterator[Client]:
    await node.meta.control(CreateUser(name=ALICE.user, admin=False), deadline=soon())
    async with gateway(objects=node.service) as running:
        assert (await running.call("PUT", "/ruled")).status == 200
        yield Client(node, running)


def refusal(answer: Answer) -> tuple[str, str]:
    """(S3's code, the name of the rule)."""
    assert answer.status == 400, answer.body
    return tuple(answer.body.split(f"<{tag}>".encode())[1].split(b"<")[0].decode() for tag in ("Code", "Rule"))  # type: ignore[return-value]


TOO_LARGE, REFUSED = "EntityTooLarge", "InvalidRequest"


async def test_size_is_kept_by_put_copy_and_parts(client: Client) -> None:
    await client.rule(bytes_max=1_000)
    assert (await client.put("a", bytes(1_000))).status == 200
    assert refusal(await client.put("b", bytes(1_001))) == (TOO_LARGE, "max-size")
    assert refusal(await client.upload("c", bytes(600), bytes(600))) == (TOO_LARGE, "max-size")
    await client.running.call("PUT", "/other")
    await client.running.call("PUT", "/other/large", bytes(5_000))
    assert refusal(await client.copy("/other/large", "d")) == (TOO_LARGE, "max-size")
    assert await client.keys() == 1


async def test_body_of_unknown_length_is_cut_off_where_it_becomes_too_large(node: ObjectNode) -> None:
    rules = encode_rules(ContentRules(bytes_max=5 * 1024**2))
    await node.service.set_document(ADMIN, "bkt", RULES, rules, deadline=soon())
    body = Pieces(5)
    with pytest.raises(InvalidArgument) as caught:
        await node.service.put(ADMIN, "bkt", "k", body, headers=ObjectHeaders(), deadline=soon())
    assert (caught.value.code, body.taken) == ("objects.rule_size", 2)
    assert node.shelf.held == {}


async def test_key_is_kept_by_every_way_before_a_byte_is_taken(client: Client) -> None:
    await client.put("old", b"x")
    await client.rule(key=r"cats/[a-z]+\.txt")
    assert (await client.put("cats/tom.txt", b"x")).status == 200
    for answer in (
        await client.put("dogs/rex.txt", b"x"),
        await client.put("cats/tom.txt/more", b"x"),
        await client.upload("dogs/rex.txt", b"x"),
        await client.copy("/ruled/cats/tom.txt", "dogs/rex.txt"),
    ):
        assert refusal(answer) == (REFUSED, "key")
    assert (await client.running.call("GET", "/ruled/old")).status == 200, "what is there stays"


async def test_keys_are_plain_paths_when_the_bucket_asks_for_it(client: Client) -> None:
    await client.rule(plain_keys=True)
    assert (await client.put("a/b.txt", b"x")).status == 200
    for key in ("a/../b", "a//b", "%252e%252e/b", "a%5C..%5Cb", "a%00b", "a%0D%0Ab", "con"):
        answer = await client.put(key, b"x")
        assert answer.status == 400, key
    assert await client.keys() == 1


async def test_type_is_judged_as_declared_and_as_it_is(client: Client) -> None:
    await client.rule(types=("image/*", "application/json"))
    assert (await client.put("a.png", PNG, "image/png")).status == 200
    assert (await client.put("a.json", b"{}", "application/json; charset=utf-8")).status == 200
    assert (await client.put("a.gz", gzip.compress(PNG), "image/png", content_encoding="gzip")).status == 200
    for answer in (
        await client.put("b", HTML, "text/html"),
        await client.put("b", HTML, "image/png"),
        await client.put("b", HTML, ""),
        await client.put("b", gzip.compress(HTML), "image/png", content_encoding="gzip"),
        await client.put("b", PNG, "image/png", content_encoding="br"),
        await client.put("b", b"\x7fELF" + bytes(20), "application/json"),
        await client.upload("b", HTML, content_type="image/png"),
        await client.upload("b", PNG),
        await client.copy("/ruled/a.png", "b", x_amz_metadata_directive="REPLACE", content_type="application/json"),
    ):
        assert refusal(answer) == (REFUSED, "types")
    assert await client.keys() == 3
    await client.rule(types=("text/csv", "application/gzip"))
    assert (await client.put("a.csv.gz", gzip.compress(b"a,b"), "text/csv")).status == 200


async def test_large_upload_is_judged_by_its_first_part_when_completed(client: Client) -> None:
    await client.rule(types=("image/png",))
    rest = bytes(100)
    assert refusal(await client.upload("b", HTML + bytes(PART_BYTES_MIN), PNG, content_type="image/png")) == (
        REFUSED,
        "types",
    )
    made = await client.upload("a", PNG + bytes(PART_BYTES_MIN), rest, content_type="image/png")
    assert made.status == 200, made.body


SCHEMA = json.dumps({"type": "object", "required": ["id"], "properties": {"id": {"type": "integer"}}})


@pytest.mark.slow
async def test_content_fits_the_schema_by_every_way(client: Client) -> None:
    await client.running.call("PUT", "/other")
    await client.running.call("PUT", "/other/bad", b'{"id": "1"}')
    await client.rule(schema=SCHEMA)
    assert (await client.put("a", b'{"id": 1}')).status == 200
    assert (await client.put("b", gzip.compress(b'{"id": 1}'), content_encoding="gzip")).status == 200
    assert (await client.upload("c", b'{"id": 1}')).status == 200
    assert (await client.copy("/ruled/a", "d")).status == 200
    large = b'{"id": 1, "more": "' + b"x" * 60_000 + b'"}'
    assert (await client.put("e", large)).status == 200
    assert (await client.copy("/ruled/e", "f")).status == 200
    for answer in (
        await client.put("g", b'{"id": "1"}'),
        await client.put("g", b"{}"),
        await client.put("g", b"not JSON"),
        await client.put("g", b""),
        await client.put("g", b'{"id": 1, "id": "1"}'),
        await client.put("g", gzip.compress(b"{}"), content_encoding="gzip"),
        await client.put("g", gzip.compress(b'{"id": 1}') + gzip.compress(b"{}"), content_encoding="gzip"),
        await client.put("g", gzip.compress(bytes(50 * 1024**2)), content_encoding="gzip"),
        await client.put("g", b'{"id": ' + b"[" * 100_000),
        await client.upload("g", b"{}"),
        await client.copy("/other/bad", "g"),
    ):
        assert refusal(answer) == (REFUSED, "schema")
    assert refusal(await client.put("g", bytes(DOCUMENT_BYTES_MAX + 1))) == (TOO_LARGE, "schema")
    assert await client.keys() == 6


async def test_write_that_began_under_other_rules_is_refused(node: ObjectNode) -> None:
    class Slow(Pieces):
        async def chunks(self) -> Any:
            rules = encode_rules(ContentRules(key="never"))
            await node.service.set_document(ADMIN, "bkt", RULES, rules, deadline=soon())
            yield b"x"

    with pytest.raises(Unavailable) as caught:
        await node.service.put(ADMIN, "bkt", "k", Slow(1), headers=ObjectHeaders(), deadline=soon())
    assert caught.value.code == "objects.bucket_changing"


def test_rules_are_kept_as_a_document_and_taken_out_by_name() -> None:
    rules = ContentRules(bytes_max=5, types=("image/*",), key="a+", plain_keys=True, schema="{}")
    assert decode_rules(encode_rules(rules)) == rules
    assert encode_rules(ContentRules()) == b""
    assert reset_rules(rules, ("types", "key", "schema")) == ContentRules(bytes_max=5, plain_keys=True)
    with pytest.raises(InvalidArgument, match="unknown rule 'size'"):
        reset_rules(rules, ["size"])
