"""Streams a user's file into an object. A large file becomes a multipart upload, since one PUT takes only 5 GiB."""

import base64
import math
import zlib
from contextlib import suppress

from dwd.api.admin.context import OPERATOR
from dwd.api.console.formats import with_query
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments, Done
from dwd.api.console.pages.buckets import build_folder_key
from dwd.api.console.user_site.view import UserView
from dwd.api.s3.exchange import Reply
from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied
from dwd.base.numbers import parse_number
from dwd.base.units import MIB
from dwd.objects.access.actions import Action
from dwd.objects.part_access import choose_encryption_headers
from dwd.objects.s3client.core.answers import encode_completion, read_text, unquote_etag
from dwd.objects.s3client.core.requests import Request
from dwd.objects.values import CompletedPart
from dwd.runtime.turns import run_in_steps

PART_BYTES_MIN = 128 * MIB
PARTS_MAX = 10_000
_EXISTS = "objects.precondition_failed"
_CRC32 = "x-amz-checksum-crc32"
_IF_ABSENT = {"if-none-match": "*"}


class _PartReader:
    """Reads the next `left` bytes of the browser's request as one body, for as long as the user is signed in."""

    def __init__(self, view: UserView) -> None:
        self._view, self._source, self._ahead = view, view.incoming.body, b""
        self.left = 0

    @property
    def ready(self) -> bool:
        return not self.left or bool(self._ahead) or self._source.ready

    async def read(self) -> bytes:
        if not self.left:
            return b""
        data = self._ahead or await self._source.read()
        _ = await self._view.sessions.authenticate(self._view.session)
        self._view.sessions.touch(self._view.session)
        piece, self._ahead = data[: self.left], data[self.left :]
        self.left -= len(piece)
        return piece

    async def put(self, size: int, headers: dict[str, str], query: tuple[tuple[str, str], ...] = ()) -> Reply:
        self.left, headers = size, {"content-length": str(size), **headers}
        request = Request(method="PUT", key=self._view.key, query=query, headers=headers, streams=True)
        return await self._view.s3.send(self._view.bucket, request, self)


class _ChecksummedPartReader(_PartReader):
    """Sends each part as one chunk, with its CRC32 in a trailer. The parts' CRCs must add up to the browser's."""

    _start, _crc, _has_ended = b"", 0, False

    async def read(self) -> bytes:
        if self._start or self._has_ended:
            start, self._start = self._start, b""
            return start
        if not self.left:
            self._has_ended = True
            return self._encode_end()
        piece = await super().read()
        self._crc = zlib.crc32(piece, self._crc)
        return piece

    async def put(self, size: int, headers: dict[str, str], query: tuple[tuple[str, str], ...] = ()) -> Reply:
        self._start, self._crc, self._has_ended = b"%x\r\n" % size, 0, False
        framing = {
            "content-length": str(len(self._start) + size + len(self._encode_end())),
            "x-amz-decoded-content-length": str(size),
            "x-amz-trailer": _CRC32,
        }
        return await super().put(size, headers | framing, query)

    def _encode_end(self) -> bytes:
        return b"\r\n0\r\n%b:%b\r\n\r\n" % (_CRC32.encode(), base64.b64encode(self._crc.to_bytes(4)))


async def upload(view: UserView) -> Reply:
    """Stores the request's body. An existing object is replaced only if the user chose to."""
    sent = view.incoming.head.headers
    if (size := parse_number(sent.get("content-length", ""))) is None:
        raise make_form_error("the size of the file is unknown", "send the header Content-Length")
    headers = {"content-type": sent["content-type"]} if sent.get("content-type") else {}
    headers |= choose_encryption_headers(await view.load_access(), view.key)
    checksum = {_CRC32: sent[_CRC32]} if _CRC32 in sent else {}
    condition = {} if view.arguments["replace"] else _IF_ABSENT
    try:
        if size <= PART_BYTES_MIN:
            _ = await _PartReader(view).put(size, headers | condition | checksum)
        elif condition and await _is_known_to_exist(view):  # saves sending a large file in vain
            raise _build_exists_error()
        else:
            await _upload_parts(view, size, headers, condition | checksum)
    except Conflict as error:
        raise (_build_exists_error() if error.code == _EXISTS else error) from None
    return Reply(status=204)


async def _upload_parts(view: UserView, size: int, headers: dict[str, str], condition: dict[str, str]) -> None:
    s3, bucket, key = view.s3, view.bucket, view.key
    if _CRC32 in condition:
        headers = {**headers, "x-amz-checksum-algorithm": "CRC32", "x-amz-checksum-type": "FULL_OBJECT"}
    begun = await s3.send(bucket, Request(method="POST", key=key, query=(("uploads", ""),), headers=headers))
    upload_id = await run_in_steps(read_text(bytes(begun.body), "InitiateMultipartUploadResult", "UploadId"))
    query, part_bytes = (("uploadId", upload_id),), max(PART_BYTES_MIN, math.ceil(size / PARTS_MAX / MIB) * MIB)
    reader, parts = _ChecksummedPartReader(view) if _CRC32 in condition else _PartReader(view), []
    try:
        for number, offset in enumerate(range(0, size, part_bytes), 1):
            stored = await reader.put(min(part_bytes, size - offset), {}, (*query, ("partNumber", str(number))))
            parts.append(CompletedPart(number=number, etag=unquote_etag(stored.headers["ETag"])))
        document = encode_completion(parts)
        _ = await s3.send(bucket, Request(method="POST", key=key, query=query, headers=condition, document=document))
    except BaseException:
        with suppress(DwError):  # the user may have lost the right to abort it, or never had it
            await view.services.node.objects.abort_upload(
                OPERATOR, bucket, key, upload_id, deadline=view.services.node.deadline()
            )
        raise


async def _is_known_to_exist(view: UserView) -> bool:
    if not (await view.load_access()).decide(Action.GET_OBJECT, view.key).allowed:
        return False
    try:
        _ = await view.s3.send(view.bucket, Request(method="HEAD", key=view.key))
    except NotFound, PermissionDenied:
        return False
    return True


async def create_folder(view: UserView, form: Arguments) -> Done:
    key = build_folder_key(view.arguments["prefix"], form["name"])
    headers = {"content-type": "application/x-directory", **_IF_ABSENT}
    headers |= choose_encryption_headers(await view.load_access(), key)
    try:
        _ = await view.s3.send(view.bucket, Request(method="PUT", key=key, headers=headers))
    except Conflict as error:
        if error.code != _EXISTS:
            raise
        raise Conflict(_EXISTS, "this folder already exists", hint="use another name") from None
    return Done(message="Created the folder.", go_to=with_query(view.path, prefix=key))


def _build_exists_error() -> Conflict:
    hint = "select the option to replace existing objects"
    return Conflict(_EXISTS, "an object with this key already exists", hint=hint)
