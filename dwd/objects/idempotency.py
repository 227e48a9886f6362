"""Idempotency keys: a retried request takes effect once, and gets its original response."""

import hashlib
from collections.abc import Awaitable

from dwd.base.errors import DwError
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.idempotency import Once, extract_earlier_receipt
from dwd.meta.core.receipt import Receipt
from dwd.objects.values import Caller

Told = str | int | bytes | tuple[str, ...]
"""A request field that can be hashed into a deduplication token. Every release serializes these types identically."""


def build_dedup_token(caller: Caller, idempotency_key: str, row: BucketRow, key: str, *request: Told) -> Once | None:
    """Returns the deduplication token for a command, or None if the client gave no idempotency key.

    An idempotency key is scoped to one user and one object, and does not carry over to a recreated bucket. A retry must
    match everything in `request`.
    """
    if not idempotency_key:
        return None
    return Once(
        key=_hash_parts(caller.user, idempotency_key, row.name, row.created, key),
        request=_hash_parts(*request),
    )


async def await_original_receipt(proposing: Awaitable[Receipt]) -> Receipt:
    """Awaits a proposal and returns its receipt. For a retried request, returns the original command's receipt."""
    try:
        return await proposing
    except DwError as error:
        earlier = extract_earlier_receipt(error)
        if earlier is None:
            raise
        return earlier


def _hash_parts(*parts: Told) -> bytes:
    digest = hashlib.sha256()
    for part in parts:
        encoded = repr(part).encode("utf-8", "surrogatepass")
        digest.update(len(encoded).to_bytes(8))
        digest.update(encoded)
    return digest.digest()
