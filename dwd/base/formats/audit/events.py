"""Encodes audit events. An event is what somebody did or tried, as reported by the API that served the request.

    u8 version = 1 | u64 at_ms | 16 x u16 length | 16 texts in UTF-8          numbers are big-endian

The texts are the fields of `AuditEvent` from `kind` on, in their order.

Invariant: an event has exactly one encoding, so `encode_event(decode_event(body)) == body`.
Hazard: nothing here looks for secrets. The caller must leave out secrets and the contents of objects.
"""

import hashlib
import struct
from dataclasses import fields
from enum import StrEnum
from itertools import accumulate, pairwise
from operator import attrgetter

from dwd.base.card_numbers import mask_card_numbers
from dwd.base.errors import Corrupt
from dwd.base.frozen import fast_dataclass

RESTART_ACTION = "audit:TrailRestarted"
CRASH_ACTION = "audit:ActsMayBeLost"
VERSION = 1
TEXT_BYTES_MAX = 24_576
"""The size limit of a text field, which fits the largest bucket policy.

A longer text is truncated, and ends with the SHA-256 of the full text.
"""


class Kind(StrEnum):
    ADMIN = "admin"
    """An administrative action, including a change of a bucket or its policy through S3."""
    SIGN_IN = "sign-in"
    KEY_USE = "key-use"
    READ = "read"
    WRITE = "write"
    SYSTEM = "system"
    """An action of the cluster itself, such as a lockout, a self-test or a report that events were lost."""


class Outcome(StrEnum):
    OK = "ok"
    REFUSED = "refused"
    """The caller was not authenticated or not authorized."""
    FAILED = "failed"
    BEGUN = "begun"
    """The action was allowed and is about to run. A later record with the same request id gives its outcome."""


@fast_dataclass
class AuditEvent:
    """One action or attempt. A field that does not apply is empty."""

    at_ms: int
    """The event's time in Unix milliseconds, by the clock of the node that observed the event."""
    kind: Kind
    outcome: Outcome
    action: str
    """The name of the action, such as "s3:PutObject" or "admin:CreateUser"."""
    door: str = ""
    """The API that served the request, such as "s3", "rest", "admin" or "console"."""
    user: str = ""
    credential: str = ""
    """The id of the access key, token or session, never its secret."""
    certificate: str = ""
    address: str = ""
    """The caller's IP address, without a port."""
    bucket: str = ""
    target: str = ""
    """The key of the object, or the name of whatever else was acted on."""
    request_id: str = ""
    code: str = ""
    """The error code, if the action failed or was refused."""
    purpose: str = ""
    before: str = ""
    after: str = ""
    detail: str = ""


TEXT_FIELDS = tuple(field.name for field in fields(AuditEvent))[1:]

ACT_HEAD = struct.Struct(f">BQ{len(TEXT_FIELDS)}H")
_SERVER_GENERATED = frozenset({"kind", "outcome", "certificate", "request_id"})
"""The fields that the server generates, in which card numbers are not masked.

An ID that happens to look like a card number must stay intact, so that it can be found in other logs.
"""
_texts = attrgetter(*TEXT_FIELDS)
_free_texts = attrgetter(*(name for name in TEXT_FIELDS if name not in _SERVER_GENERATED))


def encode_event(act: AuditEvent) -> bytes:
    """Returns the canonical bytes. Invalid Unicode is escaped with backslashes.

    Card numbers are masked, because nothing can ever be removed from the audit log.
    """
    texts = _texts(act)
    free = "\n".join(_free_texts(act))
    if mask_card_numbers(free) != free:
        texts = tuple(
            text if name in _SERVER_GENERATED else mask_card_numbers(text)
            for name, text in zip(TEXT_FIELDS, texts, strict=True)
        )
    joined = "".join(texts)
    if joined.isascii() and len(joined) <= TEXT_BYTES_MAX:
        return ACT_HEAD.pack(VERSION, act.at_ms, *map(len, texts)) + joined.encode()
    encoded = [_truncate(text.encode(errors="backslashreplace")) for text in texts]
    return ACT_HEAD.pack(VERSION, act.at_ms, *map(len, encoded)) + b"".join(encoded)


def decode_event(body: bytes) -> AuditEvent:
    """Decodes an event. Raises Corrupt for bytes that `encode_event` cannot have produced."""
    at_ms, (kind, outcome, *texts) = split_event(body)
    try:
        rest = dict(zip(TEXT_FIELDS[2:], texts, strict=True))
        return AuditEvent(at_ms=at_ms, kind=Kind(kind), outcome=Outcome(outcome), **rest)
    except ValueError as error:
        raise _malformed_error() from error


def split_event(body: bytes) -> tuple[int, list[str]]:
    """Returns an event's time, and its texts in the order of `TEXT_FIELDS`. Raises Corrupt."""
    try:
        version, at_ms, *lengths = ACT_HEAD.unpack_from(body)
        ends = list(accumulate(lengths, initial=ACT_HEAD.size))
        if version != VERSION or ends[-1] != len(body) or max(lengths) > TEXT_BYTES_MAX:
            raise _malformed_error()
        return at_ms, [body[start:end].decode() for start, end in pairwise(ends)]
    except (struct.error, UnicodeDecodeError) as error:
        raise _malformed_error() from error


def _truncate(text: bytes) -> bytes:
    if len(text) <= TEXT_BYTES_MAX:
        return text
    ending = b"... sha256:" + hashlib.sha256(text).hexdigest().encode()
    return text[: TEXT_BYTES_MAX - len(ending)].decode(errors="ignore").encode() + ending


def _malformed_error() -> Corrupt:
    return Corrupt("audit.malformed", "the data is not a valid audit event")
