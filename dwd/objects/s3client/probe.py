"""Detects a server's optional S3 features by writing one small test object, which is deleted afterwards.

A real test is needed, because servers differ. Garage accepts conditional headers but ignores them, and Ceph 16 refuses
a quoted ETag. Each bucket is tested separately, because Ceph 16 ignores conditional headers only in versioned buckets.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Mapping
from contextlib import suppress
from enum import Enum, auto
from typing import Protocol

from dwd.base.errors import DwError
from dwd.objects.s3client.core.answers import quote_etag, read_tags
from dwd.objects.s3client.core.features import PROBE_NAME, Feature, Features
from dwd.objects.s3client.core.object_facts import ENCRYPTION, SSE_S3, is_google, parse_remote_object
from dwd.objects.s3client.core.refusals import is_unsupported
from dwd.objects.s3client.core.requests import Request, content_md5
from dwd.objects.s3client.executor import Answer, RequestExecutor
from dwd.runtime.turns import run_in_steps

_CONTENT = b"dwd tests what this server supports. This object can be deleted.\n"
_OTHER_ETAG = "0" * 32


class FeatureStore(Protocol):
    """Stores which optional S3 features were detected for one bucket. `lock` is held while the detection runs."""

    lock: asyncio.Lock

    def load(self) -> Features | None:
        """Returns the stored features, or None if the server has not been probed yet."""
        ...

    async def save(self, features: Features) -> None: ...


class MemoryFeatures:
    """A `FeatureStore` that keeps the detected features only in memory."""

    def __init__(self, features: Features | None = None) -> None:
        self.lock = asyncio.Lock()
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
    return await _Probe(executor, f"{folder}{PROBE_NAME}{secrets.token_hex(8)}").run()


class _Probe:
    def __init__(self, executor: RequestExecutor, key: str) -> None:
        self._executor = executor
        self._key = key
        self._versions: list[str] = []
        self._is_encrypted = False
        """Whether the server has encrypted a write of the test object."""

    async def run(self) -> Features:
        key = self._key
        # The first write is conditional because a bucket's policy may require that.
        if await self._try_request(_build_put(key, {"if-none-match": "*"})) in {_Outcome.UNSUPPORTED, _Outcome.DENIED}:
            await self._write(_build_put(key, {}))
        try:
            features = await self._probe_conditions()
            if await self._keeps_tags():
                features.add(Feature.TAGS)
            if await self._executor.insist(self._checks_md5):
                features.add(Feature.CONTENT_MD5)
            with suppress(DwError):  # this feature is informational, so a failure must not block the write
                if await self._try_request(Request(method="GET", query=(("object-lock", ""),))) is _Outcome.DONE:
                    features.add(Feature.OBJECT_LOCK)
            if self._is_encrypted:
                features.add(Feature.ENCRYPTED)
            elif await self._encrypts_on_request():
                features.add(Feature.SSE_S3)
            return frozenset(features)
        finally:
            task = asyncio.current_task()
            if task is None or not task.cancelling():  # a caller whose deadline has passed does not wait for this
                await self._delete()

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

    async def _encrypts_on_request(self) -> bool:
        with suppress(DwError):  # a server without a key may answer with any error, also a temporary one
            await self._write(_build_put(self._key, {ENCRYPTION: SSE_S3}))
        return self._is_encrypted

    async def _read_etag(self) -> str:
        return parse_remote_object(
            self._key, (await self._executor.ask(Request(method="HEAD", key=self._key))).headers
        ).etag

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
