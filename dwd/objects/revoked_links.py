"""Tracks presigned URLs that were revoked before their expiry.

The control Raft group stores a hash of each revoked signature, and never the signature itself.
"""

from __future__ import annotations

import hashlib

from dwd.meta.view import ControlView

REVOKED_LINKS = "share.revoked"
LINK_ID_DIGITS = 24


def link_id(signature: str) -> str:
    return hashlib.sha256(signature.encode()).hexdigest()[:LINK_ID_DIGITS]


def is_revoked(view: ControlView, signature: str) -> bool:
    """Returns whether the presigned URL is revoked, according to this node's replica of the control group."""
    revoked = view.records(f"{REVOKED_LINKS}/")
    path = f"{REVOKED_LINKS}/{link_id(signature)}" if revoked else ""
    return any(row.path == path for row in revoked)
