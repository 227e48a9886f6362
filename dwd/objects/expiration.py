"""Computes the expiration date that clients are shown for an object."""

from __future__ import annotations

from dwd.objects.context import Context
from dwd.objects.core.lifecycle_actions import Due, VersionFacts
from dwd.objects.core.lifecycle_actions import find_expiration as expiry_by
from dwd.objects.core.lifecycle_rules import LIFECYCLE, decode_rules
from dwd.objects.values import ObjectInfo


def compute_expiry(context: Context, info: ObjectInfo) -> Due | None:
    """Returns when the bucket's lifecycle rules will expire the object, or None.

    It uses this node's copy of the rules, which may be slightly stale, so that the response header costs no round trip.
    """
    document = context.meta.view.documents(info.bucket).get(LIFECYCLE, b"")
    if not document:
        return None
    version = VersionFacts(key=info.key, size=info.size, written_ms=info.modified_unix_ms, tags=info.headers.tags)
    return expiry_by(decode_rules(document), version)
