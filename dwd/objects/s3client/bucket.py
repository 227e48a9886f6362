"""Implements `RemoteBucket`, the client for a bucket on another S3 server, over HTTP."""

import asyncio
import base64
import re
from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from copy import copy
from dataclasses import replace
from urllib.parse import quote

import aiohttp

from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.base.numbers import parse_number
from dwd.objects.core.checksums import composite_etag
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.core import answers
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.features import (
    ASSUMED,
    PROBE_NAME,
    Feature,
    Features,
    choose_condition_feature,
    conditional_headers,
    is_precondition_met,
)
from dwd.objects.s3client.core.object_facts import (
    WITH_CHECKSUM,
    build_metadata_headers,
    check_download,
    has_tags,
    is_decompressed,
    parse_object_size,
    parse_remote_object,
    select_storage_headers,
    uses_sse_c_or_kms,
)
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.core.refusals import is_unsupported
from dwd.objects.s3client.core.requests import Request, build_if_match, build_xml_request
from dwd.objects.s3client.credentials import Credentials
from dwd.objects.s3client.executor import RequestExecutor
from dwd.objects.s3client.ports import NO_CONDITION, NO_HEADERS, HeaderHandling, RemoteObject, Undeleted
from dwd.objects.s3client.probe import FeatureStore, probe
from dwd.objects.s3client.reader import HttpReader
from dwd.objects.s3client.server import PIECE_BYTES, Server, lowercase_headers
from dwd.objects.s3client.upload_body import SentBody
from dwd.objects.s3protocol.checksums import HEADER_OF
from dwd.objects.s3protocol.dates import parse_http_date, parse_iso_date
from dwd.objects.upload_port import Body
from dwd.objects.values import ChecksumKind, CompletedPart, ObjectHeaders, Precondition
from dwd.runtime.turns import run_in_steps

PARTS_MAX = 10_000
DATE_SECONDS = 1.0
"""The resolution of the header Date."""
_FOLDER_CHARACTERS_MAX = 240
"""The longest key prefix for the object that tests a server's features. The whole key must fit into 1,024 bytes."""
_CLASS_NAME = re.compile(r"[A-Z][A-Z0-9_]{0,39}")
_COUNT_TAGS = ("MinIO", "dwd")
"""The servers whose HEAD responses always mention tags, so that an object without any takes no second request."""
_ARCHIVES = frozenset({"GLACIER", "DEEP_ARCHIVE"})


class HttpBucket:
    """Lists, reads and writes a bucket on another S3 server. It implements `RemoteBucket`."""

    def __init__(
        self,
        server: Server,
        credentials: Credentials,
        place: ServerAddress,
        name: str,
        store: FeatureStore | None = None,
    ) -> None:
        """`store` caches probed features. Without it, nothing is probed, and only errors reveal missing features."""
        self.name = name
        self.executor = RequestExecutor(server, credentials, place, name)
        self._clock = server.clock
        self._phase_seconds = server.phase_seconds
        self._store = store
        self._refused: set[Feature] = set()
        self._probe_refused = False
        self._deletes_by_etag = True
        self._storage_class = ""
        self.insist = self.executor.insist

    def with_version(self, version: str) -> HttpBucket:
        """Returns a copy of this client for reading, which adds the version id to every object request."""
        view = copy(self)
        view.executor = self.executor.with_version(version)
        return view

    def with_storage_class(self, name: str) -> HttpBucket:
        """Returns a copy of this client whose uploads name the server's storage class, or its default for ""."""
        view = copy(self)
        view._storage_class = name  # noqa: SLF001 - of the same class
        return view

    async def check_storage_class(self, name: str, folder: str) -> None:
        """Raises unless the server stores readable objects in this class. It only begins and aborts an upload."""
        if not _CLASS_NAME.fullmatch(name) or name in _ARCHIVES:
            message = f"{name[:40]!r} is not a storage class whose objects can be read at once"
            raise InvalidArgument("remote.storage_class", message, hint="use one such as STANDARD_IA or GLACIER_IR")
        key = folder + PROBE_NAME
        await self.abort_upload(key, await self.with_storage_class(name).begin_upload(key))

    async def detect_features(self, folder: str) -> Features:
        """Returns the server's optional features. If they are unknown, probes them by writing under `folder`."""
        if self._store is None:
            return ASSUMED - self._refused
        async with self._store.lock:
            if (supported := self._store.load()) is None:
                supported = await probe(self.executor, folder)
                await self._store.save(supported)
        return supported - self._refused

    async def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...]]:
        """Lists the objects under `prefix`, one page at a time."""
        query = [("list-type", "2"), ("encoding-type", "url"), ("prefix", prefix)]
        position = [("start-after", after)] if after else []
        keys, positions = LoopGuard(after), LoopGuard(position)
        while True:
            answer = await self.executor.ask(Request(method="GET", query=(*query, *position)))
            listing = await run_in_steps(answers.read_listing(answer.document))
            if not all(entry.key.startswith(prefix) for entry in listing.objects):
                raise answers.malformed_response_error("a listing contains keys that were not requested")
            keys.advance(listing.last or None)
            yield listing.objects
            if not listing.truncated:
                return
            if not (listing.token or listing.last):
                raise answers.malformed_response_error("a truncated listing has no continuation marker")
            position = [("continuation-token", listing.token)] if listing.token else [("start-after", listing.last)]
            positions.advance(position)

    async def iter_version_keys(self, prefix: str) -> AsyncGenerator[str]:
        """Yields the key of every version, including objects hidden by a delete marker."""
        position: tuple[tuple[str, str], ...] = ()
        guard = LoopGuard()
        while True:
            versions, position = await self.list_versions_page(prefix, position)
            guard.advance(versions[-1] if versions else None)
            for version in versions:
                yield version.key
            if not position:
                return

    async def list_versions_page(
        self, prefix: str, position: tuple[tuple[str, str], ...], limit: int = 1_000
    ) -> tuple[list[answers.ListedVersion], tuple[tuple[str, str], ...]]:
        """Returns a page of versions and the position of the next, which is empty at the end."""
        query = (("versions", ""), ("encoding-type", "url"), ("prefix", prefix), ("max-keys", str(limit)), *position)
        answer = await self.executor.ask(Request(method="GET", query=query))
        versions, next_position = await run_in_steps(answers.read_versions(answer.document))
        if next_position and next_position == position:
            raise answers.malformed_response_error("a truncated listing has no continuation marker")
        return versions, next_position

    async def find(self, key: str) -> RemoteObject | None:
        request = Request(method="HEAD", key=key, headers=WITH_CHECKSUM)
        try:
            response = await self._open_as_stored(request)
        except DwError as error:
            if error.fields.get("http_status") != 404:
                raise
            if await self._is_absent(key):
                return None
            response = await self._open_as_stored(request)
        response.close()
        headers = lowercase_headers(response.headers)
        counts_tags = has_tags(headers) or headers.get("server", "").startswith(_COUNT_TAGS)
        info = replace(parse_remote_object(key, headers), may_hide_tags=not counts_tags)
        try:
            return await self._fetch_tags(info, headers)
        except PermissionDenied:
            return replace(info, has_unread_tags=True)

    async def has_key(self, key: str) -> bool:
        """Returns whether the object exists. This takes one request, whereas `find` takes two for a missing object."""
        try:
            return not await self._is_absent(key)
        except Conflict as error:
            if error.code != "remote.archived":
                raise
            return True

    async def first_part_bytes(self, key: str, *, etag: str) -> int:
        """Fetches the size of the object's first part. Returns 0 if the server does not report it."""
        # For a HEAD request, SeaweedFS 4.18 returns the length of the whole object.
        request = Request(method="GET", key=key, query=(("partNumber", "1"),), headers=build_if_match(etag))
        try:
            response = await self.executor.open(request)
        except DwError as error:
            if error.code not in {"remote.refused", "remote.not_offered", "remote.changed"}:
                raise
            return 0  # if the object is the cause and not the part number, its download fails too
        response.close()
        if "x-amz-mp-parts-count" not in response.headers and "content-range" not in response.headers:
            return 0
        return parse_number(response.headers.get("content-length", "")) or 0

    async def open(self, key: str, *, etag: str = "", wanted: ByteRange | None = None) -> HttpReader:
        response = await self._get(key, etag, wanted)
        headers = lowercase_headers(response.headers)
        try:
            info = parse_remote_object(key, headers)
            if wanted is None:
                info = await self._fetch_tags(info, headers)
        except BaseException:
            response.close()
            raise

        async def reopen(rest: ByteRange) -> aiohttp.ClientResponse:
            return await self._get(key, info.etag, rest)

        span = wanted or ByteRange(start=0, end=info.size)
        return HttpReader(
            info, span, response, reopen=reopen, pause=self.executor.pause, phase_seconds=self._phase_seconds
        )

    async def put(
        self, key: str, body: Body, *, headers: ObjectHeaders = NO_HEADERS, precondition: Precondition = NO_CONDITION
    ) -> str:
        async with self._enforce_precondition(key, precondition) as conditions:
            request_headers = {**await self._build_headers(key, headers), **conditions}
            return await self._send(Request(method="PUT", key=key, headers=request_headers, streams=True), body)

    async def delete(self, objects: Sequence[RemoteObject]) -> tuple[Undeleted, ...]:
        if not self._deletes_by_etag:
            objects = [replace(entry, etag="") for entry in objects]
        try:
            answer = await self.executor.ask(build_xml_request("POST", "", "delete", answers.encode_deletion(objects)))
        except DwError as error:
            is_not_understood = is_unsupported(error) or error.fields.get("s3_code") == "MalformedXML"
            if not (is_not_understood and any(entry.etag for entry in objects)):
                raise
            self._deletes_by_etag = False
            return await self.delete(objects)
        undeleted = await run_in_steps(answers.read_deletion(answer.document))
        if not {entry.key for entry in undeleted} <= {entry.key for entry in objects}:
            raise answers.malformed_response_error("an error refers to an object that was not in the delete request")
        return undeleted

    async def begin_upload(
        self, key: str, *, headers: ObjectHeaders = NO_HEADERS, checksum_kind: ChecksumKind | None = None
    ) -> str:
        metadata = await self._build_headers(key, headers)
        if checksum_kind is not None:
            metadata["x-amz-checksum-algorithm"] = checksum_kind.value
        answer = await self.executor.ask(Request(method="POST", key=key, query=(("uploads", ""),), headers=metadata))
        document = answers.read_text(answer.document, "InitiateMultipartUploadResult", "UploadId")
        return await run_in_steps(document)

    async def put_part(self, key: str, upload: str, number: int, body: Body) -> CompletedPart:
        query = (("partNumber", str(number)), ("uploadId", upload))
        etag = await self._send(Request(method="PUT", key=key, query=query, streams=True), body)
        return CompletedPart(number=number, etag=etag)

    async def parts(self, key: str, upload: str) -> tuple[CompletedPart, ...]:
        parts: list[CompletedPart] = []
        after, more = 0, True
        while more:
            query = (("uploadId", upload), ("part-number-marker", str(after)))
            answer = await self.executor.ask(Request(method="GET", key=key, query=query))
            page, next_marker = await run_in_steps(answers.read_parts(answer.document))
            if not all(after < part.number <= PARTS_MAX for part in page):
                raise answers.malformed_response_error("a listing contains parts that were not requested")
            parts += page
            after, more = next_marker, next_marker > 0
        return tuple(parts)

    async def complete_upload(
        self, key: str, upload: str, parts: Sequence[CompletedPart], *, precondition: Precondition = NO_CONDITION
    ) -> str:
        request = Request(
            method="POST",
            key=key,
            query=(("uploadId", upload),),
            headers={"content-type": "application/xml"},
            document=answers.encode_completion(parts),
            slow=True,
        )
        try:
            # A server that checks the conditions of PUT may still ignore them here.
            async with self._enforce_precondition(key, precondition, check_first=True) as conditions:
                answer = await self.executor.ask(replace(request, headers={**request.headers, **conditions}))
        except NotFound, Conflict:
            # An earlier try may have completed it, and its answer was lost.
            current, expected = await self.find(key), composite_etag([part.etag for part in parts])
            if current is None or current.etag != expected:
                raise
            return expected
        if etag := await run_in_steps(answers.read_completion(answer.document)):
            return etag
        current = await self.find(key)  # Ceph 16 leaves the ETag empty
        if current is None or current.etag != composite_etag([part.etag for part in parts]):
            raise answers.malformed_response_error("a completed upload has no ETag, and its object does not exist")
        return current.etag

    async def mark_time(self, prefix: str, *, waits: bool = True) -> int:
        query = (("list-type", "2"), ("prefix", prefix), ("max-keys", "1"))
        answer = await self.executor.ask(Request(method="GET", query=query))
        seconds = parse_http_date(answer.headers.get("date", "")) or self._clock.unix_ms() // 1_000
        await asyncio.sleep(DATE_SECONDS if waits else 0)
        return seconds * 1_000 + 999

    async def refuses_tags(self, folder: str) -> bool:
        """Returns whether the server is known to have no tags. Unlike `keeps_tags`, it writes nothing."""
        if self._store is not None and (features := self._store.load()) is not None:
            return Feature.TAGS not in features
        try:
            _ = await self.executor.ask(Request(method="GET", key=folder + PROBE_NAME, query=(("tagging", ""),)))
        except DwError as error:
            return is_unsupported(error)
        return False

    async def keeps_tags(self, key: str) -> bool:
        return Feature.TAGS in await self.probe_features(key)

    async def can_encrypt(self, key: str) -> bool:
        return bool({Feature.ENCRYPTED, Feature.SSE_S3} & await self.probe_features(key))

    async def encrypts_on_request(self, key: str) -> bool:
        return Feature.SSE_S3 in await self.probe_features(key)

    async def needs_checksums(self, key: str) -> bool:
        return Feature.KMS_CHECKSUM in await self.probe_features(key)

    async def probe_headers(self, key: str) -> HeaderHandling:
        if self._store is None:
            return HeaderHandling()
        return await self._store.headers.probe(self.executor, key, _choose_folder(key), self._clock.monotonic())

    async def rewrite(self, old: RemoteObject, headers: ObjectHeaders) -> None:
        """Copies the object onto itself. The conditions cover the start of that copy, and its end if the server can."""
        unchanged = Precondition(if_match=(old.etag,))
        feature = choose_condition_feature(unchanged, await self.probe_features(old.key))
        stored = (await self.executor.ask(Request(method="HEAD", key=old.key))).headers
        request_headers = {
            **await self._build_headers(old.key, headers),
            **select_storage_headers(stored, self._clock.unix_ms()),
            **(conditional_headers(unchanged, feature) if feature else {}),
            "x-amz-copy-source": quote(f"/{self.name}/{old.key}"),
            "x-amz-copy-source-if-match": answers.quote_etag(old.etag),
            "x-amz-metadata-directive": "REPLACE",
            "x-amz-tagging-directive": "REPLACE",
        }
        _ = await self.executor.ask(Request(method="PUT", key=old.key, headers=request_headers, slow=True))

    async def read_tags(self, key: str) -> Mapping[str, str]:
        answer = await self.executor.ask(Request(method="GET", key=key, query=(("tagging", ""),)))
        return await run_in_steps(answers.read_tags(answer.document))

    async def set_tags(self, key: str, tags: Mapping[str, str]) -> None:
        removal = Request(method="DELETE", key=key, query=(("tagging", ""),))
        request = build_xml_request("PUT", key, "tagging", answers.encode_tagging(tags)) if tags else removal
        _ = await self.executor.send_command(request)

    async def abort_upload(self, key: str, upload: str) -> None:
        try:
            _ = await self.executor.send_command(Request(method="DELETE", key=key, query=(("uploadId", upload),)))
        except NotFound as error:
            if error.code != "remote.no_such_upload":
                raise

    async def has_object_lock(self) -> bool:
        """Returns whether objects in this bucket can be given a retention."""
        try:
            answer = await self.executor.ask(Request(method="GET", query=(("object-lock", ""),)))
        except DwError as error:
            if error.code != "remote.no_object_lock" and not is_unsupported(error):
                raise
            return False
        return await run_in_steps(answers.read_object_lock(answer.document))

    async def retain(self, key: str, until_unix_ms: int, *, version: str = "") -> None:
        """Locks `version`, or the current version, in compliance mode.

        An existing longer retention is kept, and a time in the past does nothing.
        """
        if until_unix_ms <= self._clock.unix_ms():
            return
        version_query = (("versionId", version),) if version else ()
        request = build_xml_request("PUT", key, "retention", answers.encode_retention(until_unix_ms))
        try:
            _ = await self.executor.send_command(replace(request, query=(*request.query, *version_query)))
        except DwError as error:
            if error.retryable or isinstance(error, NotFound):
                raise
            head = await self.executor.ask(Request(method="HEAD", key=key, query=version_query))
            if (parse_iso_date(head.headers.get("x-amz-object-lock-retain-until-date", "")) or 0) < until_unix_ms:
                raise

    async def set_legal_hold(self, key: str, *, held: bool) -> None:
        """Sets or lifts the legal hold on the current version."""
        request = build_xml_request("PUT", key, "legal-hold", answers.encode_legal_hold(held=held))
        _ = await self.executor.send_command(request)

    @asynccontextmanager
    async def _enforce_precondition(
        self, key: str, precondition: Precondition, *, check_first: bool = False
    ) -> AsyncIterator[dict[str, str]]:
        """Yields a write's conditional headers. If the server cannot enforce them, checks the precondition first.

        Raises Unavailable if the server refuses the form of the headers. The next try then uses another form.
        """
        if not (precondition.if_match or precondition.if_none_match):
            yield {}
            return
        features = await self.probe_features(key)
        check_first |= self._probe_refused
        feature = choose_condition_feature(precondition, features)
        # Ceph 16 (no quoted If-Match) ignores If-None-Match once versioning is enabled, even after the probe.
        check_first |= feature is Feature.IF_NONE_MATCH and Feature.IF_MATCH not in features
        if (check_first or feature is None) and not is_precondition_met(precondition, await self.find(key)):
            raise Conflict("remote.changed", f"{key!r} was modified concurrently on the server")
        try:
            yield {} if feature is None else conditional_headers(precondition, feature)
        except DwError as error:
            if feature is None or "http_status" not in error.fields:
                raise
            is_spurious = error.code == "remote.changed" and is_precondition_met(precondition, await self.find(key))
            if error.fields["s3_code"] == "NotImplemented" or (is_spurious and precondition.if_match):
                self._refused.add(feature)
            elif not is_spurious:
                raise
            raise Unavailable("remote.condition_refused", f"the server rejects {feature}", hint="try again") from error

    async def probe_features(self, key: str) -> Features:
        """Detects the server's features by writing a test object in the folder of `key`.

        A policy may allow `key` but deny the test object. Each feature is then assumed to work until it is rejected.
        """
        if not self._probe_refused:
            try:
                return await self.detect_features(_choose_folder(key))
            except DwError as error:
                if error.code != "remote.denied":
                    raise
                self._probe_refused = True
        return ASSUMED - self._refused

    async def _build_headers(self, key: str, headers: ObjectHeaders) -> dict[str, str]:
        if headers.tags and not await self.keeps_tags(key):
            headers = replace(headers, tags={})
        if headers.kms is not None and not await self.encrypts_on_request(key):
            headers = replace(headers, kms=None)
        named_class = {"x-amz-storage-class": self._storage_class} if self._storage_class else {}
        return build_metadata_headers(headers) | named_class

    async def _is_absent(self, key: str) -> bool:
        """Confirms with a GET that the key is absent. A 404 to HEAD may mean a missing bucket, or come from a proxy."""
        try:
            (await self.executor.open(Request(method="GET", key=key, headers={"range": "bytes=0-0"}))).close()
        except DwError as error:
            if error.code not in {"remote.no_such_key", "remote.no_such_range"}:
                raise
            return error.code == "remote.no_such_key"
        return False

    async def _open_as_stored(self, request: Request) -> aiohttp.ClientResponse:
        """Opens an object with its stored encoding.

        If the server decompressed the object, the request is repeated with gzip accepted. The first request does not
        accept gzip, because other servers would then compress their response.
        """
        response = await self.executor.open(request)
        headers = lowercase_headers(response.headers)
        if not is_decompressed(headers) and parse_object_size(headers) is not None:
            return response
        response.close()
        return await self.executor.open(replace(request, accepts_gzip=True))

    async def _fetch_tags(self, info: RemoteObject, headers: Mapping[str, str]) -> RemoteObject:
        """Adds the object's tags. This takes another request, because the response headers give only their count."""
        if not has_tags(headers):
            return info
        return replace(info, headers=replace(info.headers, tags=await self.read_tags(info.key)))

    async def _get(self, key: str, etag: str, wanted: ByteRange | None) -> aiohttp.ClientResponse:
        headers = {**WITH_CHECKSUM, **build_if_match(etag)}
        if wanted is not None:
            headers["range"] = f"bytes={wanted.start}-{wanted.end - 1}"
        response = await self._open_as_stored(Request(method="GET", key=key, headers=headers))
        try:
            check_download(key, response.status, lowercase_headers(response.headers), etag, wanted)
        except DwError:
            response.close()
            raise
        return response

    async def _send(self, request: Request, body: Body) -> str:
        """Uploads the body and returns the ETag. Reraises the body's own errors."""
        sent = SentBody(body)
        digest = base64.b64encode(await sent.compute_md5()).decode()  # AWS requires it with a default object lock
        headers = {**request.headers, "content-length": str(sent.length), "content-md5": digest}
        if sent.crc32:
            headers[HEADER_OF[ChecksumKind.CRC32]] = sent.crc32
        try:
            if sent.length <= PIECE_BYTES:  # it leaves with the headers, and needs no task or timer of its own
                document = b"".join([chunk async for chunk in sent.chunks()])
                answer = await self.executor.send(replace(request, headers=headers, document=document))
            else:
                answer = await self.executor.send(replace(request, headers=headers), sent.chunks())
        except DwError as error:
            if sent.failure is not None and sent.failure is not error:
                raise sent.failure from error
            raise
        etag = answers.unquote_etag(answer.headers.get("etag", ""))
        sent.check(etag, is_md5=not uses_sse_c_or_kms(answer.headers))
        return etag


def _choose_folder(key: str) -> str:
    """Returns the folder for a test object next to the key."""
    return key[: key.rfind("/", 0, _FOLDER_CHARACTERS_MAX) + 1]
