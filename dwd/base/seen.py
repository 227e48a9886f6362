"""Lets an edit state what it replaces, so that it never takes back a change that its author has not seen.

A read returns the SHA-256 of a value, and the edit passes it back as `seen`. An empty `seen` states that there is no
value yet.

Hazard: the check alone leaves a race. The write that follows must depend on the value that was checked, through
`SetBucketDocument.replaces` or `IamEdit.expected`.
"""

from hashlib import sha256

from dwd.base.errors import Conflict

ANYTHING = "*"
"""The `seen` of an edit that replaces whatever is stored, as the calls of S3 and IAM do."""


def hash_seen(value: str | bytes) -> str:
    return sha256(value.encode() if isinstance(value, str) else value).hexdigest()


def require_seen(stored: str | bytes, seen: str, what: str) -> None:
    """Raises Conflict meta.document_changed unless `stored` is the value that the edit's author has seen."""
    if seen in {ANYTHING, hash_seen(stored)} or not (seen or stored):
        return
    if seen:
        message, hint = f"{what} has changed since it was read", "read it again, and repeat your change"
    else:
        message = f"{what} is already set, and the request does not say what it replaces"
        hint = "read it, and pass its SHA-256 in the request"
    raise Conflict("meta.document_changed", f"nothing was changed: {message}", hint=hint)
