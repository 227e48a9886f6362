"""Computes checksums that the client did not send, and checks which algorithms the cluster can store."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace

from dwd.base.ids import CONTROL_GROUP
from dwd.objects.context import Context, upgrade_pending_error
from dwd.objects.core.checksums import NEWER_KINDS, NEWER_KINDS_VERSION
from dwd.objects.core.hashers import new_hasher
from dwd.objects.upload_port import Body
from dwd.objects.values import Checksum, ChecksumKind, Claim, CompletedPart
from dwd.runtime.files import Buffer


def with_checksum(context: Context, body: Body, kind: ChecksumKind | None) -> Body:
    """Wraps the body so that reading it computes a checksum of `kind`.

    A body whose `checksum_kind` is already `kind` is returned unchanged.
    """
    if kind is None or getattr(body, "checksum_kind", None) is kind:
        return body
    return _HashedBody(context, body, kind)


def checksum_if_supported(context: Context, checksum: Checksum | None) -> Checksum | None:
    """Returns the checksum, or None if some node may not support its algorithm.

    The write then succeeds without a checksum, as in release 1.1.
    """
    return checksum if checksum is not None and _is_supported(context, checksum.kind) else None


def drop_unsupported_checksums(
    context: Context, parts: tuple[CompletedPart, ...], claim: Claim
) -> tuple[tuple[CompletedPart, ...], Claim]:
    """Removes checksums from a CompleteMultipartUpload request if some node may not support their algorithm.

    Such checksums could not be stored with the parts. Release 1.1 ignores them too.
    """
    unknown = {kind for kind in NEWER_KINDS if not _is_supported(context, kind)}
    if not unknown:
        return parts, claim
    cleaned = (
        replace(part, checksum=None) if part.checksum and part.checksum.kind in unknown else part for part in parts
    )
    return tuple(cleaned), replace(claim, checksum=checksum_if_supported(context, claim.checksum))


def require_checksum_supported(context: Context, kind: ChecksumKind | None) -> None:
    """Raises Unavailable objects.upgrade_under_way if some node may not support the algorithm."""
    if kind is not None and not _is_supported(context, kind):
        raise upgrade_pending_error()


def _is_supported(context: Context, kind: ChecksumKind) -> bool:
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
