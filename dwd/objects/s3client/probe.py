"""Detects a server's optional S3 features by writing one small test object, which is deleted afterwards.

A real test is needed, because servers differ. Garage accepts conditional headers but ignores them, and Ceph 16 refuses
a quoted ETag. Each bucket is tested separately, because Ceph 16 ignores conditional headers only in versioned buckets.
"""

import asyncio
import secrets
import zlib
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from enum import Enum, auto
from typing import Protocol

from dwd.base.errors import DwError, PermissionDenied
from dwd.objects.s3client.core.answers import quote_etag, read_tags
from dwd.objects.s3client.core.features import EXTENSION, PROBE_NAME, Feature, Features
from dwd.objects.s3client.core.object_facts import (
    ENCRYPTION,
    MTIME_HEADER,
    NO_TYPE,
    SSE_S3,
    SYSTEM_HEADERS,
    WITH_CHECKSUM,
    is_google,
    parse_remote_object,
    uses_sse_c_or_kms,
)
from dwd.objects.s3client.core.refusals import is_unsupported
from dwd.objects.s3client.core.requests import Request, content_md5
from dwd.objects.s3client.executor import Answer, RequestExecutor
from dwd.objects.s3client.ports import HeaderHandling
from dwd.objects.s3protocol.checksums import encode_digest
from dwd.runtime.turns import run_in_steps

HEADERS_SECONDS = 3_600.0
"""How long a test of headers is trusted. The owner of a bucket can change its defaults."""
EXTENSIONS_MAX = 1_000
_CONTENT = b"dwd tests what this server supports. This object can be deleted.\n"
_OTHER_ETAG = "0" * 32
_COMMON_HEADERS = {
    "cache-control": "max-age=7",
    "content-disposition": "inline",
    "content-encoding": "br",
    "content-language": "en",
    "expires": "Thu, 01 Jan 2037 00:00:00 GMT",
    MTIME_HEADER: "1700000000.120",
}
_REDIRECT = {"x-amz-website-redirect-location": "/"}
"""It is tested alone, because some servers refuse a write that has it."""


class FeatureStore(Protocol):
    """Stores which optional S3 features were detected for one bucket. `lock` is held while the detection runs."""

    lock: asyncio.Lock
    headers: HeaderProbes

    def load(self) -> Features | None:
        """Returns the stored features, or None if the server has not been probed yet."""
        ...

    async def save(self, features: Features) -> None: ...


class MemoryFeatures:
    """A `FeatureStore` that keeps the detected features only in memory."""

    def __init__(self, features: Features | None = None) -> None:
        self.lock = asyncio.Lock()
        self.headers = HeaderProbes()
        self._features = features

    def load(self) -> Features | None:
        return self._features

    async def save(self, features: Features) -> None:
        self._features = features


class _Outcome(Enum):
    DONE = auto()
    CONDITION_FAILED = auto()
    UNSUPPORTED = auto()
    DENIED = auto()


async def probe(executor: RequestExecutor, folder: str) -> Features:
    """Detects the features with a test object under `folder`. Errors unrelated to a feature are raised."""
    async with _Probe(executor, folder).create_object() as test:
        return await test.detect_features()


class HeaderProbes:
    """Tests how one bucket changes headers, and remembers that in memory. Few mirrors ever need it."""

    def __init__(self) -> None:
        self._lock, self._expires_at = asyncio.Lock(), 0.0
        self._by_extension: dict[str, HeaderHandling] = {}

    async def probe(self, executor: RequestExecutor, key: str, folder: str, now: float) -> HeaderHandling:
        """Returns the handling of this key. If a policy denies the test object, no header is assumed to change."""
        async with self._lock:
            if now >= self._expires_at or len(self._by_extension) >= EXTENSIONS_MAX:
                self._expires_at, self._by_extension = now + HEADERS_SECONDS, {}
            if not (handling := await self._probe_extension(executor, folder, ".png")).guessed_type:
                return handling
            extension = EXTENSION.search(key)
            return await self._probe_extension(executor, folder, extension[0] if extension else "")

    async def _probe_extension(self, executor: RequestExecutor, folder: str, extension: str) -> HeaderHandling:
        if extension not in self._by_extension:
            handling = HeaderHandling()
            with suppress(PermissionDenied):
                async with _Probe(executor, folder, extension).create_object() as test:
                    handling = await test.detect_header_handling()
            self._by_extension[extension] = handling
        return self._by_extension[extension]


class _Probe:
    def __init__(self, executor: RequestExecutor, folder: str, extension: str = "") -> None:
        self._executor = executor
        self._key = f"{folder}{PROBE_NAME}{secrets.token_hex(8)}{extension}"
        self._versions: list[str] = []
        self._is_encrypted = False
        """Whether the server has encrypted a write of the test object."""
        self._uses_kms = False

    @asynccontextmanager
    async def create_object(self) -> AsyncIterator[_Probe]:
        key = self._key
        # The first write is conditional because a bucket's policy may require that.
        if await self._try_request(_build_put(key, {"if-none-match": "*"})) in {_Outcome.UNSUPPORTED, _Outcome.DENIED}:
            await self._write(_build_put(key, {}))
        try:
            yield self
        finally:
            task = asyncio.current_task()
            if task is None or not task.cancelling():  # a caller whose deadline has passed does not wait for this
                await self._delete()

    async def detect_features(self) -> Features:
        features = await self._probe_conditions()
        if await self._keeps_tags():
            features.add(Feature.TAGS)
        if await self._executor.insist(self._checks_md5):
            features.add(Feature.CONTENT_MD5)
        with suppress(DwError):  # this feature is informational, so a failure must not block the write
            if await self._try_request(Request(method="GET", query=(("object-lock", ""),))) is _Outcome.DONE:
                features.add(Feature.OBJECT_LOCK)
        if self._uses_kms and await self._returns_checksum():
            features.add(Feature.KMS_CHECKSUM)
        if self._is_encrypted:
            features.add(Feature.ENCRYPTED)
        elif await self._encrypts_on_request():
            features.add(Feature.SSE_S3)
        return frozenset(features)

    async def detect_header_handling(self) -> HeaderHandling:
        await self._write(_build_put(self._key, {"content-type": NO_TYPE}))
        plain = await self._read_headers()
        stored_type = plain.get("content-type", NO_TYPE)
        unkept = await self._find_unkept(_COMMON_HEADERS) | await self._find_unkept(_REDIRECT)
        defaults = {name: plain[name] for name in SYSTEM_HEADERS if name in plain}
        varying = {name for name, value in defaults.items() if name == "expires" or PROBE_NAME in value}
        return HeaderHandling(
            unkept=frozenset(unkept | varying),  # those defaults depend on the time or on the key
            defaults=defaults,
            guessed_type="" if stored_type == NO_TYPE else stored_type,
            keeps_odd_expires=not await self._find_unkept({"expires": "0"}),
        )

    async def _find_unkept(self, headers: Mapping[str, str]) -> set[str]:
        """Returns the headers that come back changed. If the server refuses them, no object can have lost them."""
        try:
            await self._write(_build_put(self._key, headers))
        except DwError as error:
            if error.retryable:
                raise
            return set()
        stored = await self._read_headers()
        return {name for name, value in headers.items() if stored.get(name) != value}

    async def _probe_conditions(self) -> set[Feature]:
        key, features = self._key, set()
        create = await self._try_request(_build_put(key, {"if-none-match": "*"}))
        if create is _Outcome.CONDITION_FAILED:
            features.add(Feature.IF_NONE_MATCH)
        elif create is _Outcome.DENIED:
            _ = (
                await self._read_etag()
            )  # raises if the key has lost all its rights, which says nothing about the server
        if await self._try_request(_build_put(key, {"if-match": quote_etag(_OTHER_ETAG)})) is _Outcome.CONDITION_FAILED:
            etag = await self._read_etag()
            for feature, text in ((Feature.IF_MATCH, quote_etag(etag)), (Feature.IF_MATCH_UNQUOTED, etag)):
                if await self._try_request(_build_put(key, {"if-match": text})) is _Outcome.DONE:
                    return features | {feature}
        return features

    async def _keeps_tags(self) -> bool:
        """Writes a tag and reads it back. Backblaze B2 and Cloudflare R2 refuse tags, and Garage drops them."""
        outcome = None
        try:
            outcome = await self._try_request(_build_put(self._key, {"x-amz-tagging": "dwd=probe"}))
            if outcome is _Outcome.UNSUPPORTED:
                return False
            answer = await self._executor.ask(Request(method="GET", key=self._key, query=(("tagging", ""),)))
            tags = await run_in_steps(read_tags(answer.document))
        except DwError as error:
            if error.retryable:
                raise
            return outcome is _Outcome.DONE and error.code == "remote.denied"  # it may write tags, but not read them
        return "dwd" in tags

    async def _checks_md5(self) -> bool:
        try:
            answer = await self._executor.send(_build_put(self._key, {"content-md5": content_md5(b"other")}))
        except DwError as error:
            if error.retryable:
                raise
            return error.fields.get("s3_code") in {"BadDigest", "InvalidDigest"}
        self._note_version(answer)
        return False

    async def _returns_checksum(self) -> bool:
        """Writes a checksum and reads it back. AWS returns it only to credentials that may use kms:Decrypt."""
        crc32 = encode_digest(zlib.crc32(_CONTENT).to_bytes(4))
        try:
            await self._write(_build_put(self._key, {"x-amz-checksum-crc32": crc32}))
            answer = await self._executor.ask(Request(method="HEAD", key=self._key, headers=WITH_CHECKSUM))
        except DwError as error:
            if error.retryable:
                raise
            return False
        return answer.headers.get("x-amz-checksum-crc32") == crc32

    async def _encrypts_on_request(self) -> bool:
        with suppress(DwError):  # a server without a key may answer with any error, also a temporary one
            await self._write(_build_put(self._key, {ENCRYPTION: SSE_S3}))
        return self._is_encrypted

    async def _read_etag(self) -> str:
        return parse_remote_object(self._key, await self._read_headers()).etag

    async def _read_headers(self) -> Mapping[str, str]:
        return (await self._executor.ask(Request(method="HEAD", key=self._key))).headers

    async def _try_request(self, request: Request) -> _Outcome:
        try:
            _ = await (self._write(request) if request.method == "PUT" else self._executor.ask(request))
        except DwError as error:
            if is_unsupported(error):
                return _Outcome.UNSUPPORTED
            if error.code in {"remote.changed", "remote.no_such_key"}:
                return _Outcome.CONDITION_FAILED
            if error.fields.get("s3_code") == "AccessDenied":
                return _Outcome.DENIED
            if error.code != "remote.no_object_lock":
                raise
        return _Outcome.DONE

    async def _write(self, request: Request) -> None:
        answer = await self._executor.send_command(request)
        self._is_encrypted |= ENCRYPTION in answer.headers or is_google(answer.headers)  # it always encrypts
        self._uses_kms |= uses_sse_c_or_kms(answer.headers)
        self._note_version(answer)

    def _note_version(self, answer: Answer) -> None:
        if version := answer.headers.get("x-amz-version-id"):
            self._versions.append(version)

    async def _delete(self) -> None:
        """Deletes the test object by version id, or else by key. Retention or a missing permission may prevent both."""
        with suppress(DwError):
            for version in self._versions:
                await self._executor.send_command(
                    Request(method="DELETE", key=self._key, query=(("versionId", version),))
                )
            if self._versions:
                return
        with suppress(DwError):
            await self._executor.send_command(Request(method="DELETE", key=self._key))


def _build_put(key: str, more: Mapping[str, str]) -> Request:
    headers = {"content-md5": content_md5(_CONTENT), "content-type": "text/plain", **more}
    return Request(method="PUT", key=key, headers=headers, document=_CONTENT)
