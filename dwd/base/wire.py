"""Encodes errors for gRPC's trailing metadata, under METADATA_KEY.

An error is sent as a JSON object with the fields kind, code, message, hint and fields. It is shortened to at most
METADATA_BYTES_MAX, so that it always fits in HTTP/2 headers.
"""

import json

from dwd.base.errors import KINDS, DwError

METADATA_KEY = "dwd-error-bin"
METADATA_BYTES_MAX = 4_096
_CODE_MAX = 100
_TEXT_MAX = 1_000
_TEXT_MIN = 200
"""The number of characters to which an oversized error's message is cut.

A message of this length always fits, even if JSON escapes each character to 12 bytes.
"""


def encode(error: DwError) -> bytes:
    """Encodes an error. A class that is not in KINDS is sent as a plain DwError.

    An oversized error loses its fields first, then its hint and the end of its message. The kind and code, which
    callers act on, always arrive.
    """
    kind = type(error).__name__
    document: dict[str, object] = {
        "kind": kind if kind in KINDS else "DwError",
        "code": error.code[:_CODE_MAX],
        "message": error.message[:_TEXT_MAX],
        "hint": error.hint[:_TEXT_MAX],
        "fields": error.fields,
    }
    shorter = document | {"fields": {}}
    shortest = shorter | {"message": error.message[:_TEXT_MIN], "hint": ""}
    encoded = _encode_json(document)
    for smaller in (shorter, shortest):
        if len(encoded) > METADATA_BYTES_MAX:
            encoded = _encode_json(smaller)
    return encoded


def decode(encoded: bytes) -> DwError:
    """Decodes an error. Malformed input yields DwError rpc.unreadable_error."""
    try:
        document = json.loads(encoded)
        kind = KINDS.get(document["kind"], DwError)
        return kind(document["code"], document["message"], hint=document["hint"], **document["fields"])
    except ValueError, KeyError, TypeError:
        return DwError("rpc.unreadable_error", "the node returned an error that cannot be decoded")


def _encode_json(document: dict[str, object]) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode()
