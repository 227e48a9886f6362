"""Decides which changes to a bucket's configuration documents remove protection."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from dwd.base.errors import Corrupt
from dwd.base.units import counted
from dwd.base.versions import LockMode
from dwd.features.approvals.core.operation import Threat, Treatment
from dwd.features.approvals.declarations import HARMLESS_DOCUMENTS
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.net.middleware.guard import DocumentChange
from dwd.objects.core.lifecycle_rules import LIFECYCLE, decode_rules
from dwd.objects.core.object_lock import LockRule, decode_rule


def assess_document(change: DocumentChange) -> Threat | None:
    """Returns the threat of a change. An undeclared or damaged document can be replaced at once, but not silently."""
    if change.before == change.after or change.kind in HARMLESS_DOCUMENTS:
        return None
    try:
        return DOCUMENTS.get(change.kind, _report_change)(change)
    except Corrupt:
        return _report_change(change)


def _report_change(change: DocumentChange) -> Threat:
    return Threat(f"change the {change.kind} configuration of bucket {change.bucket}", treatment=Treatment.URGENT)


def _assess_object_lock(change: DocumentChange) -> Threat | None:
    old, new = decode_rule(change.before) or LockRule(), decode_rule(change.after) or LockRule()
    if new.mode >= old.mode and new.days >= old.days:
        return None
    if new.mode is LockMode.NONE:
        return Threat(f"remove the default retention of bucket {change.bucket}")
    retention = f"{new.mode.name.lower()} for {counted(new.days, 'day')}"
    return Threat(f"lower the default retention of bucket {change.bucket} to {retention}")


def _assess_versioning(change: DocumentChange) -> Threat | None:
    if change.before != ENABLED:
        return None
    return Threat(f"suspend the versioning of bucket {change.bucket}", treatment=Treatment.BYPASS)


def _assess_lifecycle(change: DocumentChange) -> Threat | None:
    """Never waits, because applications set their own rules, and nobody can approve the request of an S3 key."""
    if _list_expirations(change.after) <= _list_expirations(change.before):
        return None
    return Threat(f"add or change an expiration rule of bucket {change.bucket}", treatment=Treatment.URGENT)


def _list_expirations(document: bytes) -> set[object]:
    return {
        (rule.filter, rule.expires, rule.noncurrent_days, rule.noncurrent_kept)
        for rule in decode_rules(document).rules
        if rule.enabled and (rule.expires or rule.noncurrent_days is not None or rule.noncurrent_kept)
    }


DOCUMENTS: Mapping[str, Callable[[DocumentChange], Threat | None]] = {
    LIFECYCLE: _assess_lifecycle,
    OBJECT_LOCK: _assess_object_lock,
    VERSIONING: _assess_versioning,
    "logging": lambda change: _report_change(change) if change.before else None,
}
"""The assessor of each kind of document that can remove protection. `threats` judges replication."""
