"""What a client feeds never holds the event loop: each of the worst requests, while another client is served."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from dwd.objects.values import Caller, ListPage, ListRequest, ObjectHeaders, ObjectInfo
from dwd.runtime.clock import SystemClock
from tests.support.fakes.gateway import Answer, Gateway, gateway
from tests.support.fakes.loop_watch import in_short_turns
from tests.support.fakes.memory_objects import MemoryObjects

MIB = 1024 * 1024
CHUNKED = {
    "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
    "x-amz-trailer": "x-amz-checksum-crc32",
    "Content-Encoding": "aws-chunked",
}


KEY = "\x01" * 1_020
"""Each character of which is written as six."""


@pytest.fixture
async def running() -> AsyncIterator[Gateway]:
    async with gateway() as made:
        assert (await made.call("PUT", "/bkt")).status == 200
        assert (await made.call("PUT", "/bkt/other", b"other")).status == 200
        yield made


async def served_beside(running: Gateway, method: str, target: str, body: bytes, headers: dict[str, str]) -> Answer:
    """The answer to a request, during which another client was served and no turn of the loop was long."""
    other = Gateway(port=running.port, server=running.server, objects=running.objects)
    stop = asyncio.Event()

    async def serve_other() -> int:
        served = 0
        while not stop.is_set():
            assert (await other.call("GET", "/bkt/other")).body == b"other"
            served += 1
        return served

    head = running.signed(method, target, body, headers)

    async def ask() -> Answer:
        stop.clear()
        running.forget()
        async with asyncio.TaskGroup() as group:
            serving = group.create_task(serve_other())
            await running.send(head)
            running.push(body)
            answer = await running.receive(method=method, seconds=120)  # counting every call slows the server
            stop.set()
        assert await serving > 0
        return answer

    answer = await in_short_turns(ask)
    other.forget()
    return answer


@pytest.mark.parametrize("chunk", [b"1\r\nx\r\n", b"1;" + b"e" * 80 + b"\r\nx\r\n"])
async def test_tiny_chunks_are_refused_and_hold_nobody_up(running: Gateway, chunk: bytes) -> None:
    count = 4 * MIB // len(chunk)
    headers = {**CHUNKED, "x-amz-decoded-content-length": str(count)}
    answer = await served_beside(running, "PUT", "/bkt/k", chunk * count, headers)
    assert (answer.status, b"InvalidChunkSizeError" in answer.body) == (403, True)


XML = {
    "a million elements": b"<Delete>" + b"<a/>" * 1_000_000 + b"</Delete>",
    "elements up to the limit": b"<Delete>" + b"<a/>" * 99_990 + b"</Delete>",
    "as many names": b"<Delete>" + b"".join(b"<a%d/>" % number for number in range(99_990)) + b"</Delete>",
    "a tag of attributes": b"<Delete " + b" ".join(b"a%d=''" % number for number in range(300_000)) + b"></Delete>",
    "a text without end": b"<Delete><Key>" + b"&#65;" * 800_000 + b"</Key></Delete>",
    "a name without end": b"<" + b"D" * 4_000_000 + b"/>",
    "instructions": b"<Delete>" + b"<?a b?>" * 500_000 + b"</Delete>",
    "openings": b"<" * 4_000_000,
}


@pytest.mark.slow
@pytest.mark.parametrize("what", XML)
async def test_large_documents_are_refused_and_hold_nobody_up(running: Gateway, what: str) -> None:
    answer = await served_beside(running, "POST", "/bkt?delete", XML[what], {})
    assert (answer.status, b"MalformedXML" in answer.body) == (400, True)


@pytest.mark.slow
async def test_batch_of_a_thousand_keys_is_deleted_and_holds_nobody_up(running: Gateway) -> None:
    # A document cannot hold KEY, but an answer repeats each of these keys at five times its length.
    keys = "".join(f"<Object><Key>{'&amp;' * 1_020}{number:04}</Key></Object>" for number in range(1_000))
    document = f"<Delete>{keys}</Delete>".encode()[: 4 * MIB]
    document = document[: document.rindex(b"<Object>")] + b"</Delete>"
    answer = await served_beside(running, "POST", "/bkt?delete", document, {})
    assert (answer.status, answer.body.count(b"<Deleted>")) == (200, document.count(b"<Object>"))


class Full(MemoryObjects):
    """Every page of a listing is full, of the longest names there are."""

    async def list(self, caller: Caller, wanted: ListRequest, *, deadline: float) -> ListPage:
        del caller, deadline
        names = [f"{KEY}{number:03}/" for number in range(1_000)]
        if wanted.delimiter:
            return ListPage(objects=(), prefixes=tuple(names), truncated=True, next_after=names[-1])
        listed = tuple(
            ObjectInfo(
                bucket=wanted.bucket,
                key=name,
                size=1,
                etag="e" * 32,
                modified_unix_ms=number,
                headers=ObjectHeaders(),
                checksum=None,
                part_count=0,
            )
            for number, name in enumerate(names)
        )
        return ListPage(objects=listed, prefixes=(), truncated=True, next_after=names[-1])


@pytest.mark.parametrize("query", ["?list-type=2", "?list-type=2&encoding-type=url", "?list-type=2&delimiter=%2F"])
async def test_listing_of_the_longest_names_holds_nobody_up(query: str) -> None:
    async with gateway(objects=Full(SystemClock())) as running:
        for target in ("/bkt", "/bkt/other"):
            assert (await running.call("PUT", target, b"other" if "other" in target else b"")).status == 200
        answer = await served_beside(running, "GET", f"/bkt{query}", b"", {})
    assert (answer.status, answer.body.count(b"<Key>") + answer.body.count(b"<CommonPrefixes>")) == (200, 1_000)


async def test_signature_over_one_header_many_times_is_refused_and_holds_nobody_up(running: Gateway) -> None:
    head = running.signed("GET", "/bkt", b"", {"X-Long": "a  " * 5_000})

    async def ask() -> Answer:
        running.forget()
        await running.send(head.replace(b"SignedHeaders=host;", b"SignedHeaders=host" + b";x-long" * 2_000 + b";"))
        return await running.receive()

    answer = await in_short_turns(ask)
    assert (answer.status, b"listed twice" in answer.body) == (400, True)
