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
from dwd.s3client.core.answers import quoted
from dwd.s3client.core.features import Feature, Features
from dwd.s3client.core.object_facts import object_of
from dwd.s3client.core.refusals import is_unsupported
from dwd.s3client.core.requests import Request, content_md5
from dwd.s3client.dialogue import Dialogue

_CONTENT = b"dwd tests what this server supports. This object can be deleted.\n"
_OTHER_ETAG = "0" * 32


class FeatureStore(Protocol):
    """Keeps the result of one bucket's probe. `lock` is held during the probe."""

    lock: asyncio.Lock

    def load(self) -> Features | None:
        """Returns None if the server was not probed yet."""
        ...

    async def save(self, features: Features) -> None: ...


class _Outcome(Enum):
    DONE = auto()
    CONDITION_FAILED = auto()
    UNSUPPORTED = auto()
    DENIED = auto()


async def probe(dialogue: Dialogue, folder: str) -> Features:
    """Writes below `folder`. Raises every error that says nothing about a feature."""
    key = f"{folder}.dwd-probe-{secrets.token_hex(8)}"
    # The first write is conditional because a bucket's policy may require that.
    if await _attempt(dialogue, _put(key, {"if-none-match": "*"})) in {_Outcome.UNSUPPORTED, _Outcome.DENIED}:
        await dialogue.command(_put(key, {}))
    try:
        found = await _conditions(dialogue, key)
        for feature, about, resource in ((Feature.TAGS, key, "tagging"), (Feature.OBJECT_LOCK, "", "object-lock")):
            with suppress(DwError):  # these are only shown, so a failure must not stop the write that waits
                if await _attempt(dialogue, Request(method="GET", key=about, query=((resource, ""),))) is _Outcome.DONE:
                    found.add(feature)
        return frozenset(found)
    finally:
        task = asyncio.current_task()
        if task is None or not task.cancelling():  # a caller whose deadline has passed does not wait for this
            with suppress(DwError):  # a key for backups may lack the right to delete
                await dialogue.command(Request(method="DELETE", key=key))


async def _conditions(dialogue: Dialogue, key: str) -> set[Feature]:
    found = set()
    if await _attempt(dialogue, _put(key, {"if-none-match": "*"})) is _Outcome.CONDITION_FAILED:
        found.add(Feature.IF_NONE_MATCH)
    if await _attempt(dialogue, _put(key, {"if-match": quoted(_OTHER_ETAG)})) is _Outcome.CONDITION_FAILED:
        etag = object_of(key, (await dialogue.ask(Request(method="HEAD", key=key))).headers).etag
        for feature, text in ((Feature.IF_MATCH, quoted(etag)), (Feature.IF_MATCH_UNQUOTED, etag)):
            if await _attempt(dialogue, _put(key, {"if-match": text})) is _Outcome.DONE:
                return found | {feature}
    return found


async def _attempt(dialogue: Dialogue, request: Request) -> _Outcome:
    try:
        _ = await (dialogue.command(request) if request.method == "PUT" else dialogue.ask(request))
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


def _put(key: str, conditions: Mapping[str, str]) -> Request:
    headers = {"content-md5": content_md5(_CONTENT), "content-type": "text/plain", **conditions}
    return Request(method="PUT", key=key, headers=headers, document=_CONTENT)
