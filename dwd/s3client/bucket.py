"""`RemoteBucket` over HTTP."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import AsyncGenerator, Mapping, Sequence
from dataclasses import replace

import aiohttp

from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.numbers import parse_number
from dwd.objects.core.etags import composite_etag
from dwd.objects.core.ranges import ByteRange
from dwd.objects.upload_port import Body
from dwd.objects.values import CompletedPart, ObjectHeaders, Precondition
from dwd.runtime.turns import in_turns
from dwd.s3client.core import answers
from dwd.s3client.core.object_facts import conditions_of, has_own_key, has_tags, headers_of, object_of
from dwd.s3client.core.places import Place
from dwd.s3client.core.requests import Request
from dwd.s3client.credentials import Credentials
from dwd.s3client.dialogue import Dialogue
from dwd.s3client.ports import NO_CONDITION, NO_HEADERS, RemoteObject, Undeleted
from dwd.s3client.reader import HttpReader
from dwd.s3client.sending import SentBody
from dwd.s3client.server import Server, lower
from dwd.s3protocol.dates import parse_iso_date

_WITH_CHECKSUM: Mapping[str, str] = {"x-amz-checksum-mode": "ENABLED"}


class HttpBucket:
    """Implements `dwd.s3client.ports.RemoteBucket`."""

    def __init__(self, server: Server, credentials: Credentials, place: Place, name: str) -> None:
        self.name = name
        self._dialogue = Dialogue(server, credentials, place, name)
        self._clock = server.clock
        self.insist = self._dialogue.insist

    async def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...], None]:
        asked = [("list-type", "2"), ("encoding-type", "url"), ("prefix", prefix)]
        position = [("start-after", after)] if after else []
        while True:
            answer = await self._dialogue.ask(Request(method="GET", query=(*asked, *position)))
            listing = await in_turns(answers.read_listing(answer.document))
            yield listing.objects
            if not listing.truncated:
                return
            following = [("continuation-token", listing.token)] if listing.token else [("start-after", listing.last)]
            if following == position:
                raise answers.malformed("a listing that does not say how it goes on")
            position = following

    async def keys_ever(self, prefix: str) -> AsyncGenerator[str, None]:
        """Yields the key of every version, so also of objects that a delete marker hides."""
        position: tuple[tuple[str, str], ...] = ()
        while True:
            versions, position = await self.versions(prefix, position)
            for one in versions:
                yield one.key
            if not position:
                return

    async def versions(
        self, prefix: str, position: tuple[tuple[str, str], ...], limit: int = 1_000
    ) -> tuple[list[answers.ListedVersion], tuple[tuple[str, str], ...]]:
        """Returns a page of versions and the position of the next, which is empty at the end."""
        query = (("versions", ""), ("encoding-type", "url"), ("prefix", prefix), ("max-keys", str(limit)), *position)
        answer = await self._dialogue.ask(Request(method="GET", query=query))
        versions, following = await in_turns(answers.read_versions(answer.document))
        if following and following == position:
            raise answers.malformed("a listing that does not say how it goes on")
        return versions, following

    async def find(self, key: str) -> RemoteObject | None:
        try:
            answer = await self._dialogue.ask(Request(method="HEAD", key=key, headers=_WITH_CHECKSUM))
        except NotFound as error:
            if error.code != "remote.no_such_key":
                raise
            return None
        return await self._with_tags(object_of(key, answer.headers), answer.headers)

    async def first_part_bytes(self, key: str, *, etag: str) -> int:
        request = Request(method="HEAD", key=key, query=(("partNumber", "1"),), headers=_only(etag))
        answer = await self._dialogue.ask(request)
        if "x-amz-mp-parts-count" not in answer.headers and "content-range" not in answer.headers:
            return 0
        return parse_number(answer.headers.get("content-length", "")) or 0

    async def open(self, key: str, *, etag: str = "", wanted: ByteRange | None = None) -> HttpReader:
        response = await self._get(key, etag, wanted)
        headers = lower(response.headers)
        try:
            info = object_of(key, headers)
            if wanted is None:
                info = await self._with_tags(info, headers)
        except BaseException:
            response.close()
            raise

        async def reopen(rest: ByteRange) -> aiohttp.ClientResponse:
            return await self._get(key, info.etag, rest)

        span = wanted or ByteRange(start=0, end=info.size)
        return HttpReader(info, span, response, reopen=reopen, pause=self._dialogue.pause)

    async def put(
        self, key: str, body: Body, *, headers: ObjectHeaders = NO_HEADERS, precondition: Precondition = NO_CONDITION
    ) -> str:
        said = {**headers_of(headers), **conditions_of(precondition)}
        return await self._send(Request(method="PUT", key=key, headers=said, streams=True), body)

    async def delete(self, objects: Sequence[RemoteObject]) -> tuple[Undeleted, ...]:
        answer = await self._dialogue.ask(_with_document("POST", "", "delete", answers.deletion(objects)))
        return await in_turns(answers.read_deletion(answer.document))

    async def begin_upload(self, key: str, *, headers: ObjectHeaders = NO_HEADERS) -> str:
        request = Request(method="POST", key=key, query=(("uploads", ""),), headers=headers_of(headers))
        answer = await self._dialogue.ask(request)
        document = answers.read_text(answer.document, "InitiateMultipartUploadResult", "UploadId")
        return await in_turns(document)

    async def put_part(self, key: str, upload: str, number: int, body: Body) -> CompletedPart:
        query = (("partNumber", str(number)), ("uploadId", upload))
        etag = await self._send(Request(method="PUT", key=key, query=query, streams=True), body)
        return CompletedPart(number=number, etag=etag)

    async def parts(self, key: str, upload: str) -> tuple[CompletedPart, ...]:
        found: list[CompletedPart] = []
        after, more = 0, True
        while more:
            query = (("uploadId", upload), ("part-number-marker", str(after)))
            answer = await self._dialogue.ask(Request(method="GET", key=key, query=query))
            page, after = await in_turns(answers.read_parts(answer.document))
            found += page
            more = after > 0
        return tuple(found)

    async def complete_upload(
        self, key: str, upload: str, parts: Sequence[CompletedPart], *, precondition: Precondition = NO_CONDITION
    ) -> str:
        request = Request(
            method="POST",
            key=key,
            query=(("uploadId", upload),),
            headers={"content-type": "application/xml", **conditions_of(precondition)},
            document=answers.completion(parts),
        )
        try:
            answer = await self._dialogue.ask(request)
        except (NotFound, Conflict):
            # An earlier try may have completed it, and its answer was lost.
            found, expected = await self.find(key), composite_etag([part.etag for part in parts])
            if found is None or found.etag != expected:
                raise
            return expected
        document = answers.read_text(answer.document, "CompleteMultipartUploadResult", "ETag")
        return answers.unquoted(await in_turns(document))

    async def abort_upload(self, key: str, upload: str) -> None:
        try:
            _ = await self._dialogue.ask(Request(method="DELETE", key=key, query=(("uploadId", upload),)))
        except NotFound as error:
            if error.code != "remote.no_such_upload":
                raise

    async def has_object_lock(self) -> bool:
        """Returns whether objects in this bucket can be given a retention."""
        try:
            answer = await self._dialogue.ask(Request(method="GET", query=(("object-lock", ""),)))
        except DwError as error:
            if error.code not in {"remote.no_such_key", "remote.not_offered"}:
                raise
            return False
        return b"ObjectLockEnabled>Enabled<" in answer.document

    async def retain(self, key: str, until_unix_ms: int, *, version: str = "") -> None:
        """Locks a version or the current one in compliance mode. A longer lock stays, and a past time does nothing."""
        if until_unix_ms <= self._clock.unix_ms():
            return
        which = (("versionId", version),) if version else ()
        request = _with_document("PUT", key, "retention", answers.retention(until_unix_ms))
        try:
            _ = await self._dialogue.ask(replace(request, query=(*request.query, *which)))
        except DwError as error:
            if error.retryable:
                raise
            head = await self._dialogue.ask(Request(method="HEAD", key=key, query=which))
            if (parse_iso_date(head.headers.get("x-amz-object-lock-retain-until-date", "")) or 0) < until_unix_ms:
                raise

    async def set_legal_hold(self, key: str, *, held: bool) -> None:
        """Sets or lifts the legal hold on the current version."""
        _ = await self._dialogue.ask(_with_document("PUT", key, "legal-hold", answers.legal_hold(held=held)))

    async def _with_tags(self, found: RemoteObject, headers: Mapping[str, str]) -> RemoteObject:
        """The head of an answer says only how many there are."""
        if not has_tags(headers):
            return found
        answer = await self._dialogue.ask(Request(method="GET", key=found.key, query=(("tagging", ""),)))
        tags = await in_turns(answers.read_tags(answer.document))
        return replace(found, headers=replace(found.headers, tags=tags))

    async def _get(self, key: str, etag: str, wanted: ByteRange | None) -> aiohttp.ClientResponse:
        headers = {**_WITH_CHECKSUM, **_only(etag)}
        if wanted is not None:
            headers["range"] = f"bytes={wanted.start}-{wanted.end - 1}"
        response = await self._dialogue.open(Request(method="GET", key=key, headers=headers))
        if wanted is not None and response.status != 206:
            response.close()
            raise answers.malformed("the whole object where a part of it was asked for")
        return response

    async def _send(self, request: Request, body: Body) -> str:
        """The etag of what arrived. Raises what the body raised."""
        sent = SentBody(body)
        headers = {**request.headers, "content-length": str(sent.length)}
        try:
            answer = await self._dialogue.send(replace(request, headers=headers), sent.chunks())
        except DwError as error:
            if sent.failure is not None:
                raise sent.failure from error
            raise
        etag = answers.unquoted(answer.headers.get("etag", ""))
        sent.check(etag, is_md5=not has_own_key(answer.headers))
        return etag


def _only(etag: str) -> dict[str, str]:
    return {"if-match": answers.quoted(etag)} if etag else {}


def _with_document(method: str, key: str, resource: str, document: bytes) -> Request:
    digest = base64.b64encode(hashlib.md5(document, usedforsecurity=False).digest()).decode()
    headers = {"content-md5": digest, "content-type": "application/xml"}
    return Request(method=method, key=key, query=((resource, ""),), headers=headers, document=document)
