"""Finds out what a server supports, with one small object that is deleted afterwards.

Only a trial tells: Garage accepts conditions and ignores them, and Ceph 16 refuses an ETag in quotes.
The result holds for one bucket, because Ceph 16 ignores conditions in those with versioning.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Mapping
from contextlib import suppress
from enum import Enum, auto
from typing import Protocol

from dwd.base.errors import DwError
from dwd.objects.s3client.core.answers import quoted
from dwd.objects.s3client.core.features import PROBE_NAME, Feature, Features
from dwd.objects.s3client.core.object_facts import object_of
from dwd.objects.s3client.core.refusals import is_unsupported
from dwd.objects.s3client.core.requests import Request, content_md5
from dwd.objects.s3client.executor import RequestExecutor

_CONTENT = b"dwd tests what this server supports. This object can be deleted.\n"
_OTHER_ETAG = "0" * 32


class FeatureStore(Protocol):
    """Keeps the result of one bucket's probe. `lock` is held during the probe."""

    lock: asyncio.Lock

    def load(self) -> Features | None:
        """Returns None if the server was not probed yet."""
        ...

    async def save(self, features: Features) -> None: ...


class MemoryFeatures:
    """Implements `FeatureStore` for the life of a process."""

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
    """Writes below `folder`. Raises every error that says nothing about a feature."""
    return await _Probe(executor, f"{folder}{PROBE_NAME}{secrets.token_hex(8)}").run()


class _Probe:
    def __init__(self, executor: RequestExecutor, key: str) -> None:
        self._executor = executor
        self._key = key
        self._versions: list[str] = []

    async def run(self) -> Features:
        key = self._key
        # The first write is conditional because a bucket's policy may require that.
        if await self._attempt(_put(key, {"if-none-match": "*"})) in {_Outcome.UNSUPPORTED, _Outcome.DENIED}:
            await self._write(_put(key, {}))
        try:
            found = await self._conditions()
            for feature, about, resource in ((Feature.TAGS, key, "tagging"), (Feature.OBJECT_LOCK, "", "object-lock")):
                with suppress(DwError):  # these are only shown, so a failure must not stop the write that waits
                    if await self._attempt(Request(method="GET", key=about, query=((resource, ""),))) is _Outcome.DONE:
                        found.add(feature)
            return frozenset(found)
        finally:
            task = asyncio.current_task()
            if task is None or not task.cancelling():  # a caller whose deadline has passed does not wait for this
                await self._delete()

    async def _conditions(self) -> set[Feature]:
        key, found = self._key, set()
        create = await self._attempt(_put(key, {"if-none-match": "*"}))
        if create is _Outcome.CONDITION_FAILED:
            found.add(Feature.IF_NONE_MATCH)
        elif create is _Outcome.DENIED:
            _ = await self._etag()  # raises if the key has lost all its rights, which says nothing about the server
        if await self._attempt(_put(key, {"if-match": quoted(_OTHER_ETAG)})) is _Outcome.CONDITION_FAILED:
            etag = await self._etag()
            for feature, text in ((Feature.IF_MATCH, quoted(etag)), (Feature.IF_MATCH_UNQUOTED, etag)):
                if await self._attempt(_put(key, {"if-match": text})) is _Outcome.DONE:
                    return found | {feature}
        return found

    async def _etag(self) -> str:
        return object_of(self._key, (await self._executor.ask(Request(method="HEAD", key=self._key))).headers).etag

    async def _attempt(self, request: Request) -> _Outcome:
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
        if version := (await self._executor.command(request)).headers.get("x-amz-version-id"):
            self._versions.append(version)

    async def _delete(self) -> None:
        """Deletes each version, or else the key. A retention or a key without the right may prevent both."""
        with suppress(DwError):
            for version in self._versions:
                await self._executor.command(Request(method="DELETE", key=self._key, query=(("versionId", version),)))
            if self._versions:
                return
        with suppress(DwError):
            await self._executor.command(Request(method="DELETE", key=self._key))


def _put(key: str, conditions: Mapping[str, str]) -> Request:
    headers = {"content-md5": content_md5(_CONTENT), "content-type": "text/plain", **conditions}
    return Request(method="PUT", key=key, headers=headers, document=_CONTENT)
