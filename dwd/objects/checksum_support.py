"""Computes the checksums that no client sends, and says which algorithms the cluster may store."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace

from dwd.base.ids import CONTROL_GROUP
from dwd.objects.context import Context, upgrade_under_way
from dwd.objects.core.checksums import NEWER_KINDS, NEWER_KINDS_VERSION
from dwd.objects.core.hashers import new_hasher
from dwd.objects.upload_port import Body
from dwd.objects.values import Checksum, ChecksumKind, Claim, CompletedPart
from dwd.runtime.files import Buffer


def with_checksum(context: Context, body: Body, kind: ChecksumKind | None) -> Body:
    """Returns a body whose checksum is of that kind. One that announces it in `checksum_kind` is not hashed twice."""
    if kind is None or getattr(body, "checksum_kind", None) is kind:
        return body
    return _HashedBody(context, body, kind)


def storable(context: Context, checksum: Checksum | None) -> Checksum | None:
    """Returns None for an algorithm that some node may not know. Release 1.1 accepts such writes, so they go on."""
    return checksum if checksum is not None and _is_known(context, checksum.kind) else None


def without_unstorable(
    context: Context, parts: tuple[CompletedPart, ...], claim: Claim
) -> tuple[tuple[CompletedPart, ...], Claim]:
    """Removes from a completion the checksums that its parts could not keep. Release 1.1 ignores them too."""
    unknown = {kind for kind in NEWER_KINDS if not _is_known(context, kind)}
    if not unknown:
        return parts, claim
    kept = (replace(one, checksum=None) if one.checksum and one.checksum.kind in unknown else one for one in parts)
    return tuple(kept), replace(claim, checksum=storable(context, claim.checksum))


def require_storable(context: Context, kind: ChecksumKind | None) -> None:
    """Raises Unavailable objects.upgrade_under_way."""
    if kind is not None and not _is_known(context, kind):
        raise upgrade_under_way()


def _is_known(context: Context, kind: ChecksumKind) -> bool:
    return kind not in NEWER_KINDS or context.meta.version(CONTROL_GROUP) >= NEWER_KINDS_VERSION


class _HashedBody:
    def __init__(self, context: Context, body: Body, kind: ChecksumKind) -> None:
        self._executor, self._body, self._kind = context.hashing, body, kind
        self._hasher = new_hasher(kind)

    @property
    def length(self) -> int | None:
        return self._body.length

    async def chunks(self) -> AsyncGenerator[Buffer, None]:
        loop = asyncio.get_running_loop()
        async with aclosing(self._body.chunks()) as chunks:
            async for chunk in chunks:
                await loop.run_in_executor(self._executor, self._hasher.update, chunk)
                yield chunk
                del chunk

    def checksum(self) -> Checksum | None:
        return Checksum(kind=self._kind, value=base64.b64encode(self._hasher.digest()).decode())
