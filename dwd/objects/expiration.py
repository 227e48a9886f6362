"""Computes the expiration date that clients are shown for an object, and predicts that of a restored one."""

import sys

from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.context import Context
from dwd.objects.core.headers import decode_if_extended
from dwd.objects.core.lifecycle_actions import Due, Kind, VersionFacts, all_actions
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


def is_expiring(context: Context, row: ObjectRow, written_ms: int, until_ms: int, *, is_noncurrent: bool) -> bool:
    """Returns whether a rule may expire the version by `until_ms`. It assumes the worst of the key's other versions."""
    document = context.meta.view.documents(row.bucket).get(LIFECYCLE, b"")
    if not document or row.marker:
        return False
    version = VersionFacts(
        key=row.key,
        size=row.size,
        written_ms=written_ms,
        tags=decode_if_extended(row.headers).tags,
        noncurrent_ms=written_ms if is_noncurrent else None,
        newer=sys.maxsize,
    )
    actions = all_actions(decode_rules(document), version, keeps_versions=False)
    return any(action.kind is Kind.DELETE and action.at_ms <= until_ms for action in actions)
