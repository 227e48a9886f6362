"""Encodes fragment requests and responses in a custom binary format.

Protobuf is not used, because its parsers copy every payload. The gRPC service dwd.blocks.v1.Fragments passes raw bytes,
and has two streaming methods:
* Exchange carries batches of requests, and returns batches of responses in any order.
* Lane offers a bulk socket (dwd.net.rpc.bulk), which then carries the same batches.

dwd.net.rpc.exchange.core.batches defines the format of a batch. Each of its entries is one request or one response.

Integers are big-endian. A request starts with [op u8][device u64][milliseconds left u32]. The rest depends on the op:

    PUT        [purpose u8][layout epoch u64][block (16)][index u8][head length u32] head, content
    GET        [block (16)][index u8][offset u32][length u32][purpose u8], and one more byte if it is traced
    DELETE     keys of 17 bytes: block, index
    LEFTOVERS  keys of 17 bytes
    COPIES     entries { block (16), index u8, copy u64 }
    HELD       [verify u8] blocks of 16 bytes
    PURGE      [order u64] bucket names, separated by line feeds
    GET_MANY   [purpose u8] entries { block (16), index u8, length u32 }
    ABSENT     keys of 17 bytes

A response starts with [status u8]. Status 1 is followed by an error, encoded by dwd.base.wire. Status 0 means success,
and the rest depends on the op:

    PUT        [microseconds u32] that the device took
    GET        [head length u32] head, content
    HELD       entries { block (16), index u8, length u32, sound u8: 0 no, 1 yes, 2 not checked, copy u64 }
    PURGE      [volumes left u32]
    GET_MANY   for each entry: [head length u32] head, content; only a head length of 0 if GET must be used instead
    ABSENT     the keys that the device lacks

A traced GET is answered with status 2, then [microseconds u32] that the device took, and then the usual GET response.

In these formats:

* `head` is the fragment's encoded header, and `index` is the fragment's number within its block.
* `purpose` is the priority of the read or write: client, repair or urgent repair.
* `copy` identifies one stored copy of a fragment. It changes whenever the fragment is rewritten.
* `order` is the ID of a purge, which erases the deleted fragments of the named buckets. A request with a new ID starts
  a purge, and a repeated request polls its progress.
"""

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import NamedTuple

from dwd.base import wire
from dwd.base.errors import Corrupt, DwError, InvalidArgument
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, DeviceId, LayoutEpoch
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import KIB
from dwd.blocks.devices.fragments import CopyKey, Fetched, HeldFragment, Purpose, PutFragment, WantedFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey, decode_head, decode_keys, encode_keys
from dwd.runtime.files import Buffer

SERVICE = "dwd.blocks.v1.Fragments"

HELD_PER_BLOCK_MAX = 16
"""The maximum number of fragments of one block that a device is expected to hold.

A HELD response that lists more fragments per requested block, on average, is invalid.
"""
HEAD_BYTES_MAX = 2 * KIB
"""A bound on a fragment's header, which holds a bucket name, an object key and the checksums of a block's pages."""

_WANTED = struct.Struct(">16sBI")
_REQUEST = struct.Struct(">BQI")
_PUT = struct.Struct(">BQ16sBI")
_GET = struct.Struct(">16sBIIB")
_LENGTH = struct.Struct(">I")
_ORDER = struct.Struct(">Q")
_HELD = struct.Struct(">16sBIBQ")
_COPY = struct.Struct(">16sBQ")
_OK, _ERROR, _TIMED = b"\0", b"\1", b"\2"
_PURPOSES = {purpose.value: purpose for purpose in Purpose}
_SOUND: tuple[bool | None, ...] = (False, True, None)


class Op(IntEnum):
    PUT = 1
    GET = 2
    DELETE = 3
    HELD = 4
    COPIES = 5
    LEFTOVERS = 6
    PURGE = 7
    GET_MANY = 8
    ABSENT = 9


class Request(NamedTuple):
    """A decoded request header. `body` holds the operation-specific bytes."""

    op: Op
    device: DeviceId
    left_ms: int
    body: memoryview


def encode_put_request(fragment: PutFragment, left_ms: int) -> list[Buffer]:
    head = _REQUEST.pack(Op.PUT, fragment.device, left_ms) + _PUT.pack(
        fragment.purpose,
        fragment.layout_epoch,
        fragment.key.block,
        fragment.key.index,
        len(fragment.head),
    )
    return [head, fragment.head, fragment.content]


def encode_get_request(
    device: DeviceId, key: FragmentKey, offset: int, length: int, left_ms: int, purpose: Purpose = Purpose.CLIENT
) -> list[Buffer]:
    return [_REQUEST.pack(Op.GET, device, left_ms) + _GET.pack(key.block, key.index, offset, length, purpose)]


def encode_get_many_request(
    device: DeviceId, wanted: Sequence[WantedFragment], left_ms: int, purpose: Purpose
) -> list[Buffer]:
    entries = b"".join([_WANTED.pack(key.block, key.index, length) for key, length in wanted])
    return [_REQUEST.pack(Op.GET_MANY, device, left_ms), bytes((purpose,)), entries]


def encode_absent_request(device: DeviceId, keys: bytes, left_ms: int) -> list[Buffer]:
    return [_REQUEST.pack(Op.ABSENT, device, left_ms), keys]


def mark_traced(get: list[Buffer]) -> list[Buffer]:
    """Adds a flag to an encoded GET that asks for the time spent on the device."""
    return [*get, b"\1"]


def encode_delete_request(device: DeviceId, keys: Sequence[FragmentKey], left_ms: int) -> list[Buffer]:
    return [_REQUEST.pack(Op.DELETE, device, left_ms), encode_keys(keys)]


def encode_delete_leftovers_request(device: DeviceId, keys: Sequence[FragmentKey], left_ms: int) -> list[Buffer]:
    """Encodes a request to delete the fragments that failed or hedged writes left on the device."""
    return [_REQUEST.pack(Op.LEFTOVERS, device, left_ms), encode_keys(keys)]


def encode_delete_copies_request(device: DeviceId, copies: Sequence[CopyKey], left_ms: int) -> list[Buffer]:
    """Encodes a request to delete specific copies of fragments, identified by their copy ids."""
    packed = b"".join(_COPY.pack(c.key.block, c.key.index, c.copy) for c in copies)
    return [_REQUEST.pack(Op.COPIES, device, left_ms), packed]


def encode_held_request(device: DeviceId, blocks: Sequence[BlockId], left_ms: int, *, verify: bool) -> list[Buffer]:
    """Encodes a request to list the fragments of these blocks that the device holds."""
    return [_REQUEST.pack(Op.HELD, device, left_ms), b"\1" if verify else b"\0", *blocks]


def encode_purge_request(device: DeviceId, order: int, buckets: frozenset[str], left_ms: int) -> list[Buffer]:
    return [_REQUEST.pack(Op.PURGE, device, left_ms), _ORDER.pack(order), "\n".join(sorted(buckets)).encode()]


def decode_request(raw: Buffer) -> Request:
    """Decodes the header that all requests share. Raises InvalidArgument if it is malformed."""
    try:
        op, device, left_ms = _REQUEST.unpack_from(raw)
        return Request(Op(op), DeviceId(device), left_ms, memoryview(raw)[_REQUEST.size :])
    except (struct.error, ValueError) as error:
        raise InvalidArgument("blocks.request", "invalid fragment request") from error


def decode_put(request: Request) -> PutFragment:
    purpose, epoch, block, index, length = _PUT.unpack_from(request.body)
    content_at = _PUT.size + length
    return PutFragment(
        device=request.device,
        key=FragmentKey(BlockId(block), index),
        layout_epoch=LayoutEpoch(epoch),
        head=bytes(request.body[_PUT.size : content_at]),
        content=request.body[content_at:],
        purpose=_decode_purpose(purpose),
    )


def decode_get(request: Request) -> tuple[FragmentKey, int, int, Purpose]:
    block, index, offset, length, purpose = _GET.unpack_from(request.body)
    return FragmentKey(BlockId(block), index), offset, length, _decode_purpose(purpose)


def decode_get_many(request: Request) -> tuple[list[WantedFragment], Purpose]:
    entries = _WANTED.iter_unpack(request.body[1:])
    return [(FragmentKey(block, index), length) for block, index, length in entries], _decode_purpose(request.body[0])


def get_max_response_bytes(raw: memoryview) -> int:
    """Returns the maximum content size of the response to a GET or GET_MANY, or 0 for any other request."""
    if (
        len(raw) > _REQUEST.size
        and raw[0] == Op.GET_MANY
        and not len(entries := raw[_REQUEST.size + 1 :]) % _WANTED.size
    ):
        return min(sum(int(length) for _, _, length in _WANTED.iter_unpack(entries)), BLOCK_BYTES)
    if len(raw) < _REQUEST.size + _GET.size or raw[0] != Op.GET:
        return 0
    _, _, _, length, _ = _GET.unpack_from(raw, _REQUEST.size)
    return min(int(length), BLOCK_BYTES)


def held_bytes_max(blocks: int) -> int:
    """Returns the maximum size of a HELD response for this many blocks."""
    return blocks * HELD_PER_BLOCK_MAX * _HELD.size


def decode_delete(request: Request) -> Sequence[FragmentKey]:
    return decode_keys(request.body)


def decode_delete_copies(request: Request) -> list[CopyKey]:
    raw = request.body
    if len(raw) % _COPY.size:
        raise InvalidArgument("blocks.request", "a list of copies is truncated")
    return [CopyKey(FragmentKey(BlockId(block), index), copy) for block, index, copy in _COPY.iter_unpack(raw)]


def _decode_purpose(code: int) -> Purpose:
    """Decodes a purpose. Unknown codes from a newer daemon count as background work."""
    return _PURPOSES.get(code, Purpose.REPAIR)


def decode_held_request(request: Request) -> tuple[list[BlockId], bool]:
    """Decodes a request to list a device's fragments. Returns the blocks, and whether to verify the fragments."""
    raw = bytes(request.body[1:])
    blocks = [BlockId(raw[offset : offset + BLOCK_ID_BYTES]) for offset in range(0, len(raw), BLOCK_ID_BYTES)]
    return blocks, bool(request.body[0])


def decode_purge(request: Request) -> tuple[int, frozenset[str]]:
    (order,) = _ORDER.unpack_from(request.body)
    return order, frozenset(bytes(request.body[_ORDER.size :]).decode(errors="replace").split("\n"))


def encode_purge_response(left: int) -> list[Buffer]:
    return [_OK + _LENGTH.pack(left)]


def decode_purge_response(body: memoryview) -> int:
    return int(_LENGTH.unpack(body)[0])


def encode_ok_response() -> list[Buffer]:
    return [_OK]


def encode_put_response(seconds: float) -> list[Buffer]:
    return [_OK + _encode_microseconds(seconds)]


def encode_get_response(fetched: Fetched, seconds: float | None = None) -> list[Buffer]:
    """Encodes a GET response. `seconds` is the time spent on the device, given only for a traced request."""
    status = _OK if seconds is None else _TIMED + _encode_microseconds(seconds)
    return [status, _LENGTH.pack(fetched.head.size), fetched.head.raw, fetched.content]


def encode_get_many_response(results: Sequence[Fetched | None]) -> list[Buffer]:
    pieces: list[Buffer] = [_OK]
    for fetched in results:
        pieces += (
            (_LENGTH.pack(fetched.head.size) + fetched.head.raw, fetched.content) if fetched else (_LENGTH.pack(0),)
        )
    return pieces


def encode_absent_response(keys: Sequence[FragmentKey]) -> list[Buffer]:
    return [_OK, encode_keys(keys)]


def is_traced(get: Request) -> bool:
    return len(get.body) > _GET.size


def _encode_microseconds(seconds: float) -> bytes:
    return _LENGTH.pack(min(int(seconds * 1e6), 0xFFFFFFFF))


def decode_device_microseconds(response: memoryview) -> int | None:
    """Returns the time spent on the device, or None if the PUT or GET response does not include it."""
    if len(response) > _LENGTH.size and (
        response[:1] == _TIMED or (not response[0] and len(response) == 1 + _LENGTH.size)
    ):
        return int(_LENGTH.unpack_from(response, 1)[0])
    return None


def encode_held_response(held: Sequence[HeldFragment]) -> list[Buffer]:
    return [_OK, *(_HELD.pack(h.key.block, h.key.index, h.length, _SOUND.index(h.sound), h.copy) for h in held)]


def error_response(error: DwError) -> list[Buffer]:
    return [_ERROR, wire.encode(error)]


def decode_response(raw: Buffer) -> memoryview:
    """Returns the response's body. Raises the error that the response carries, or Corrupt if it is empty."""
    view = memoryview(raw)
    if not view:
        raise Corrupt("blocks.response", "empty response")
    if view[0] == _TIMED[0]:
        return view[1 + _LENGTH.size :]
    if view[0]:
        raise wire.decode(bytes(view[1:]))
    return view[1:]


def decode_get_response(body: memoryview) -> Fetched:
    (size,) = _LENGTH.unpack_from(body)
    start = _LENGTH.size
    return Fetched(head=decode_head(body[start : start + size]), content=body[start + size :])


def decode_get_many_response(count: int, body: memoryview) -> list[Fetched | None]:
    """Decodes the results for `count` fragments. Raises Corrupt if the response has another number."""
    results: list[Fetched | None] = []
    offset = 0
    while offset + _LENGTH.size <= len(body):
        (size,) = _LENGTH.unpack_from(body, offset)
        offset += _LENGTH.size
        head = decode_head(body[offset : offset + size]) if size else None
        start, offset = offset + size, offset + size + (head.length if head else 0)
        results.append(Fetched(head=head, content=body[start:offset]) if head else None)
    if len(results) != count or offset != len(body):
        raise Corrupt("blocks.response", "a response does not have the requested fragments")
    return results


def decode_held_response(body: memoryview) -> tuple[HeldFragment, ...]:
    return tuple(
        HeldFragment(key=FragmentKey(BlockId(block), index), length=length, sound=_SOUND[sound], copy=copy)
        for block, index, length, sound, copy in _HELD.iter_unpack(body)
    )
