"""Bodies from pieces on a socket to verified buffers."""

import asyncio
import base64
import hashlib
import hmac
import zlib
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.api.s3.body import HEAD_BYTES, SMALL_BODY_BYTES, BodySource, UploadBody
from dwd.api.s3.core.payload import PayloadPlan, plan_payload
from dwd.api.s3.core.verification import ChunkSigning
from dwd.api.s3.document_buffers import DocumentBuffers
from dwd.base.errors import Busy, DwError
from dwd.base.limits import BLOCK_BYTES
from dwd.objects.values import Checksum, ChecksumKind
from dwd.runtime.budget import ByteBudget
from dwd.runtime.clock import SystemClock

SIGNING = ChunkSigning(key=b"k" * 32, stamp="20240101T000000Z", scope="20240101/r/s3/aws4_request", seed="ab" * 32)
EMPTY = hashlib.sha256().hexdigest()


class Pieces:
    ready = True

    def __init__(self, data: bytes, size: int) -> None:
        self._pieces = [data[at : at + size] for at in range(0, len(data), size)]

    async def read(self) -> bytes:
        return self._pieces.pop(0) if self._pieces else b""


@pytest.fixture(scope="module")
def executor() -> AsyncIterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor(1) as pool:
        yield pool


def crc32(data: bytes) -> str:
    return base64.b64encode(zlib.crc32(data).to_bytes(4, "big")).decode()


def sign(text: str) -> str:
    return hmac.digest(SIGNING.key, text.encode(), "sha256").hex()


def chunk_signed(data: bytes, size: int, trailers: dict[str, str] | None = None) -> bytes:
    previous, out = SIGNING.seed, b""
    for chunk in [*(data[at : at + size] for at in range(0, len(data), size)), b""]:
        previous = sign(
            f"AWS4-HMAC-SHA256-PAYLOAD\n{SIGNING.stamp}\n{SIGNING.scope}\n{previous}\n{EMPTY}\n"
            f"{hashlib.sha256(chunk).hexdigest()}"
        )
        out += f"{len(chunk):x};chunk-signature={previous}\r\n".encode() + chunk + (b"\r\n" if chunk else b"")
    if trailers is not None:
        lines = "".join(f"{name}:{value}\n" for name, value in trailers.items())
        digest = hashlib.sha256(lines.encode()).hexdigest()
        last = sign(f"AWS4-HMAC-SHA256-TRAILER\n{SIGNING.stamp}\n{SIGNING.scope}\n{previous}\n{digest}")
        out += lines.replace("\n", "\r\n").encode() + f"x-amz-trailer-signature:{last}\r\n".encode()
    return out + b"\r\n"


def one_block() -> ByteBudget:
    return ByteBudget(SystemClock(), BLOCK_BYTES)


def body_of(
    source: BodySource,
    plan: PayloadPlan,
    executor: ThreadPoolExecutor | None,
    *,
    signing: ChunkSigning | None = SIGNING,
    filling: ByteBudget | None = None,
    seconds: float = 20.0,
    step_seconds: float = 20.0,
) -> UploadBody:
    return UploadBody(
        source,
        plan,
        signing,
        executor,
        filling=filling or one_block(),
        seconds_for=lambda _: seconds,
        step_seconds=step_seconds,
    )


async def read(
    raw: bytes,
    headers: dict[str, str],
    *,
    payload: str = "UNSIGNED-PAYLOAD",
    size: int = 65_536,
    executor: ThreadPoolExecutor | None = None,
) -> tuple[bytes, list[int], Checksum | None]:
    body = body_of(Pieces(raw, size), plan_payload(headers, payload), executor)
    sizes, data = [], b""
    async for chunk in body.chunks():
        sizes.append(len(chunk))
        data += chunk
    return data, sizes, body.checksum()


async def failure(raw: bytes, headers: dict[str, str], **how: object) -> str:
    with pytest.raises(DwError) as caught:
        await read(raw, headers, **how)  # type: ignore[arg-type]
    return caught.value.code


@pytest.mark.parametrize("length", [0, 1, SMALL_BODY_BYTES, SMALL_BODY_BYTES + 1, BLOCK_BYTES, 2 * BLOCK_BYTES + 5])
@pytest.mark.parametrize("piece", [65_536, 300_001])
async def test_blocks_are_whole_when_pieces_are_not(length: int, piece: int, executor: ThreadPoolExecutor) -> None:
    data = bytes(range(256)) * (length // 256 + 1)
    data = data[:length]
    headers = {"content-length": str(length), "x-amz-checksum-crc32": crc32(data)}
    got, sizes, checksum = await read(
        data, headers, payload=hashlib.sha256(data).hexdigest(), size=piece, executor=executor
    )
    assert got == data
    assert all(size == BLOCK_BYTES for size in sizes[:-1])
    assert checksum == Checksum(kind=ChecksumKind.CRC32, value=crc32(data))


@pytest.mark.parametrize("length", [10, SMALL_BODY_BYTES + 1, BLOCK_BYTES + 1])
async def test_body_fails_when_anything_declared_does_not_hold(length: int, executor: ThreadPoolExecutor) -> None:
    data = b"x" * length
    right = {"content-length": str(length)}
    wrong = "AAAAAA=="
    assert await failure(data, {"content-length": str(length + 1)}, executor=executor) == "s3.incomplete_body"
    assert await failure(data, {"content-length": str(length - 1)}, executor=executor) == "s3.incomplete_body"
    assert await failure(data, right, payload="00" * 32, executor=executor) == "s3.content_sha256_mismatch"
    md5 = base64.b64encode(hashlib.md5(b"other").digest()).decode()
    assert await failure(data, {**right, "content-md5": md5}, executor=executor) == "s3.bad_digest"
    assert await failure(data, {**right, "x-amz-checksum-crc32": wrong}, executor=executor) == "s3.bad_digest"


@pytest.mark.parametrize("kind", list(ChecksumKind))
async def test_checksum_of_every_kind_is_checked_and_kept_when_declared(kind: ChecksumKind) -> None:
    known = {
        ChecksumKind.CRC32: "y/Q5Jg==",
        ChecksumKind.CRC32C: "4waSgw==",
        ChecksumKind.CRC64NVME: "rosUhgp5mIg=",
        ChecksumKind.XXHASH64: "jLhB20DmroM=",
        ChecksumKind.XXHASH3: "ctyxi2ehff8=",
        ChecksumKind.XXHASH128: "MxGUd+3l3NXpcWQnaB1YYA==",
    }
    data = b"123456789"
    value = known.get(kind) or base64.b64encode(hashlib.new(kind.value.lower(), data).digest()).decode()
    headers = {"content-length": "9", f"x-amz-checksum-{kind.value.lower()}": value}
    _, _, checksum = await read(data, headers)
    assert checksum == Checksum(kind=kind, value=value)
    assert await failure(b"123456780", headers) == "s3.bad_digest"


@given(data=st.binary(max_size=500), size=st.integers(1, 700), piece=st.integers(1, 900), trailing=st.booleans())
async def test_signed_chunks_verify_when_cut_anywhere(data: bytes, size: int, piece: int, trailing: bool) -> None:
    trailers = {"x-amz-checksum-crc32": crc32(data)} if trailing else None
    payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" + ("-TRAILER" if trailing else "")
    headers = {"x-amz-decoded-content-length": str(len(data))}
    if trailing:
        headers["x-amz-trailer"] = "x-amz-checksum-crc32"
    got, _, checksum = await read(chunk_signed(data, size, trailers), headers, payload=payload, size=piece)
    assert got == data
    assert (checksum is not None) == trailing


@pytest.mark.parametrize("length", [1_000, SMALL_BODY_BYTES + 1_000])
async def test_signed_chunks_fail_when_a_byte_or_signature_is_changed(
    length: int, executor: ThreadPoolExecutor
) -> None:
    data = b"a" * length
    raw = chunk_signed(data, 300)
    headers = {"x-amz-decoded-content-length": str(length)}
    payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
    flipped = raw.replace(b"a" * 300, b"a" * 299 + b"b", 1)
    assert await failure(flipped, headers, payload=payload, executor=executor) == "s3.signature_does_not_match"
    at = raw.rindex(b"chunk-signature=") + 16
    forged = raw[:at] + b"0" * 64 + raw[at + 64 :]
    assert await failure(forged, headers, payload=payload, executor=executor) == "s3.signature_does_not_match"
    assert await failure(raw[: raw.rindex(b"0;chunk")], headers, payload=payload) == "s3.incomplete_body"


async def test_signed_trailer_fails_when_changed() -> None:
    data = b"payload"
    raw = chunk_signed(data, 100, {"x-amz-checksum-crc32": crc32(data)})
    headers = {"x-amz-decoded-content-length": "7", "x-amz-trailer": "x-amz-checksum-crc32"}
    payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"
    assert (await read(raw, headers, payload=payload))[0] == data
    forged = raw.replace(b"trailer-signature:", b"trailer-signature:0")
    assert await failure(forged, headers, payload=payload) == "s3.signature_does_not_match"


async def test_unsigned_trailer_is_checked_when_announced() -> None:
    headers = {"x-amz-decoded-content-length": "5", "x-amz-trailer": "x-amz-checksum-crc32"}
    payload = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
    good = b"5\r\nhello\r\n0\r\nx-amz-checksum-crc32:" + crc32(b"hello").encode() + b"\r\n\r\n"
    assert (await read(good, headers, payload=payload))[0] == b"hello"
    missing = b"5\r\nhello\r\n0\r\n\r\n"
    assert await failure(missing, headers, payload=payload) == "s3.malformed_trailer"
    bad = good.replace(b"hello", b"jello")
    assert await failure(bad, headers, payload=payload) == "s3.bad_digest"


def test_signed_chunks_are_refused_when_there_is_no_key_to_check_them_with() -> None:
    plan = plan_payload({"x-amz-decoded-content-length": "5"}, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD")
    with pytest.raises(DwError, match="Signed chunks"):
        body_of(Pieces(b"", 1), plan, None, signing=None)


@pytest.mark.parametrize(
    ("headers", "payload", "code"),
    [
        ({"content-length": "5"}, "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "s3.missing_content_length"),
        ({"content-length": str(5 * 1024**3 + 1)}, "UNSIGNED-PAYLOAD", "s3.entity_too_large"),
        ({"content-length": "5"}, "STREAMING-SOMETHING", "s3.invalid_argument"),
        ({"content-length": "5", "content-md5": "AAAA"}, "UNSIGNED-PAYLOAD", "s3.invalid_digest"),
        ({"content-length": "5", "x-amz-checksum-crc32": "zz"}, "UNSIGNED-PAYLOAD", "s3.bad_digest"),
        (
            {"content-length": "5", "x-amz-checksum-crc32": "AAAAAA==", "x-amz-checksum-crc32c": "AAAAAA=="},
            "UNSIGNED-PAYLOAD",
            "s3.invalid_request",
        ),
        ({"content-length": "5", "x-amz-trailer": "x-amz-checksum-crc32"}, "UNSIGNED-PAYLOAD", "s3.invalid_request"),
        (
            {"content-length": "5", "x-amz-checksum-crc32": "AAAAAA==", "x-amz-sdk-checksum-algorithm": "SHA1"},
            "UNSIGNED-PAYLOAD",
            "s3.invalid_request",
        ),
        ({"content-length": "5", "x-amz-sdk-checksum-algorithm": "MD4"}, "UNSIGNED-PAYLOAD", "s3.invalid_request"),
    ],
)
def test_head_is_refused_when_its_body_cannot_hold(headers: dict[str, str], payload: str, code: str) -> None:
    with pytest.raises(DwError) as caught:
        plan_payload(headers, payload)
    assert caught.value.code == code


class Stalled:
    """The first `sent` bytes, then nothing more and no end."""

    ready = False

    def __init__(self, sent: int) -> None:
        self._left = sent
        self.stalled = asyncio.Event()

    async def read(self) -> bytes:
        size, self._left = min(self._left, 65_536), max(0, self._left - 65_536)
        if not size:
            self.stalled.set()
            await asyncio.Event().wait()
        return b"x" * size


def plan_of(length: int) -> PayloadPlan:
    return plan_payload({"content-length": str(length)}, "UNSIGNED-PAYLOAD")


async def test_client_holds_no_buffer_when_it_sent_next_to_nothing() -> None:
    filling, source = one_block(), Stalled(HEAD_BYTES - 1)
    chunks = body_of(source, plan_of(BLOCK_BYTES), None, filling=filling).chunks()
    async with asyncio.timeout(20), asyncio.TaskGroup() as group:
        waiting = group.create_task(anext(chunks))
        await source.stalled.wait()
        assert filling.used == 0
        waiting.cancel()


class Fed:
    """Brings what the test sends."""

    ready = False

    def __init__(self, *pieces: bytes) -> None:
        self._pieces = asyncio.Queue[bytes]()
        self.cancelled_reads = 0
        self.send(*pieces)

    def send(self, *pieces: bytes) -> None:
        for piece in pieces:
            self._pieces.put_nowait(piece)

    async def read(self) -> bytes:
        try:
            return await self._pieces.get()
        except asyncio.CancelledError:
            self.cancelled_reads += 1
            raise


class Paced(Pieces):
    """Each piece takes `seconds`, on the clock of `filling`."""

    def __init__(self, data: bytes, size: int, seconds: float) -> None:
        super().__init__(data, size)
        self._now, self._seconds = 0.0, seconds
        self.filling = ByteBudget(self, BLOCK_BYTES)

    def monotonic(self) -> float:
        return self._now

    async def read(self) -> bytes:
        self._now += self._seconds
        return await super().read()


def signed_plan(length: int) -> PayloadPlan:
    headers = {"transfer-encoding": "chunked", "x-amz-decoded-content-length": str(length)}
    return plan_payload(headers, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD")


@pytest.mark.parametrize(("seconds", "piece_bytes_max"), [(1, 80_000), (59, 10_000)])
async def test_slow_client_finishes_without_a_buffer(seconds: int, piece_bytes_max: int) -> None:
    data = bytes(range(251)) * 4_000
    source = Paced(chunk_signed(data, 65_536), 10_000, seconds)
    body = body_of(source, signed_plan(len(data)), None, filling=source.filling, step_seconds=0.25)
    chunks = [chunk async for chunk in body.chunks()]
    assert b"".join(chunks) == data
    assert max(map(len, chunks)) <= piece_bytes_max
    assert source.filling.peak == 0


async def test_client_that_pauses_gives_its_buffer_back_and_finishes(executor: ThreadPoolExecutor) -> None:
    data = bytes(range(251)) * 20_000
    raw, filling = chunk_signed(data, 65_536), Paced(b"", 1, 0).filling
    source = Fed(raw[:400_000])
    chunks = body_of(source, signed_plan(len(data)), executor, filling=filling, step_seconds=0.001).chunks()
    async with asyncio.timeout(20):
        first = await anext(chunks)
    assert len(first.obj) == len(first) < 400_000
    source.send(raw[400_000:], b"")
    second = await anext(chunks)
    assert (len(first) + len(second), filling.used) == (BLOCK_BYTES, 0)
    assert b"".join([first, second, *[chunk async for chunk in chunks]]) == data
    assert source.cancelled_reads == 0


@pytest.mark.parametrize(("buffers", "is_whole"), [(1, False), (2, True)])
async def test_steady_client_keeps_its_buffer_only_when_another_is_free(buffers, is_whole, monkeypatch) -> None:
    source, filling = Fed(bytes(HEAD_BYTES)), Paced(b"", 1, 0).filling
    filling.set_limit(buffers * BLOCK_BYTES)

    async def send_for_one_step(*_tasks: object, **_options: object) -> None:
        source.send(bytes(HEAD_BYTES))
        await asyncio.sleep(0)

    chunks = body_of(source, plan_of(BLOCK_BYTES), None, filling=filling).chunks()
    with monkeypatch.context() as patch:
        patch.setattr("asyncio.wait", send_for_one_step)
        first = await anext(chunks)
    await chunks.aclose()
    assert (len(first) == BLOCK_BYTES) is is_whole


async def test_closing_a_paused_body_ends_its_read() -> None:
    source, filling = Fed(bytes(HEAD_BYTES)), Paced(b"", 1, 0).filling
    chunks = body_of(source, plan_of(BLOCK_BYTES), None, filling=filling, step_seconds=0.001).chunks()
    await anext(chunks)
    await chunks.aclose()
    assert (source.cancelled_reads, filling.used) == (1, 0)


async def test_small_body_does_not_wait_when_all_buffers_are_taken() -> None:
    filling, data = one_block(), bytes(2 * HEAD_BYTES)
    async with filling.hold(BLOCK_BYTES, deadline=filling.deadline_after(20)):
        body = body_of(Pieces(data, 65_536), plan_of(len(data)), None, filling=filling, seconds=0)
        assert await body.read_all(len(data)) == data


async def test_slowest_document_is_dropped_when_documents_fill_their_memory() -> None:
    buffers, completed = DocumentBuffers(BLOCK_BYTES), []

    async def fast():
        yield bytes(BLOCK_BYTES)
        assert buffers.used == BLOCK_BYTES

    async def slow():
        yield bytes(2 * HEAD_BYTES)
        completed.append(len(await buffers.read(fast(), BLOCK_BYTES)))

    with pytest.raises(Busy):
        await buffers.read(slow(), BLOCK_BYTES)
    assert (completed, buffers.used) == ([BLOCK_BYTES], 0)


async def test_block_waits_when_all_buffers_are_taken_and_goes_on_when_one_is_closed() -> None:
    filling = one_block()
    first = body_of(Pieces(b"a" * BLOCK_BYTES, 65_536), plan_of(BLOCK_BYTES), None, filling=filling).chunks()
    second = body_of(Pieces(b"b" * BLOCK_BYTES, 65_536), plan_of(BLOCK_BYTES), None, filling=filling).chunks()
    async with asyncio.timeout(20), asyncio.TaskGroup() as group:
        assert len(await anext(first)) == BLOCK_BYTES
        waiting = group.create_task(anext(second))
        for _ in range(200):
            await asyncio.sleep(0)
        assert not waiting.done()
        await first.aclose()
        assert len(await waiting) == BLOCK_BYTES
        await second.aclose()
    assert filling.used == 0


async def test_client_is_told_to_come_again_when_no_buffer_becomes_free_in_time() -> None:
    filling = one_block()
    async with filling.hold(BLOCK_BYTES, deadline=filling.deadline_after(20)):
        chunks = body_of(Pieces(b"a" * BLOCK_BYTES, 65_536), plan_of(BLOCK_BYTES), None, filling=filling, seconds=0.05)
        with pytest.raises(Busy):
            await anext(chunks.chunks())
    assert (filling.used, filling.waiter_count) == (0, 0)


async def test_many_small_bodies_share_the_room_that_one_block_takes() -> None:
    filling, size = one_block(), SMALL_BODY_BYTES + 1
    bodies = [body_of(Pieces(b"a" * size, size), plan_of(size), None, filling=filling).chunks() for _ in range(16)]
    async with asyncio.timeout(20):
        for chunks in bodies:
            assert len(await anext(chunks)) == size
    assert filling.used == 16 * size
    for chunks in bodies:
        await chunks.aclose()
    assert filling.used == 0
