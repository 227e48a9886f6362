"""Enforces the retention periods and legal holds of data classes, which are labels that a bucket's rules give objects.

If a bucket's data classes require retention or a hold, the bucket has object lock enabled. It is therefore versioned,
and overwrites and plain deletes destroy nothing. Client requests, lifecycle rules and bulk deletion all consult this
module before they delete a version permanently.

Invariant: once a change to these rules (the classification) is acknowledged, the metadata shards refuse every write
that was built before the change. A node that has not yet seen a new hold therefore cannot delete a version under that
hold.
"""

from dataclasses import replace

from dwd.base.errors import PermissionDenied, Unavailable
from dwd.base.formats.classification import UNCLASSIFIED, Classification, is_downgrade
from dwd.base.ids import stamp_ms
from dwd.base.units import format_time
from dwd.base.versions import Lock, LockMode
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.view import ControlView
from dwd.objects.core.headers import decode_headers
from dwd.objects.values import Caller, ObjectHeaders


def rules_changed_error(bucket: str) -> Unavailable:
    return Unavailable(
        "objects.bucket_changing", f"the rules of bucket {bucket} were modified concurrently", hint="try again"
    )


def classification_of(view: ControlView, bucket: BucketRow) -> Classification:
    """Returns the bucket's data classification, from this node's copy of the cluster state.

    Raises Unavailable if that copy has an older record of the bucket than `bucket`.
    """
    local_row = view.bucket(bucket.name)
    if local_row is None or local_row.epoch < bucket.epoch:
        raise rules_changed_error(bucket.name)
    return view.classification(bucket.name)


def retention_classes(view: ControlView, bucket: BucketRow) -> Classification:
    """Returns the data classification to use for retention checks.

    A bucket without object lock retains nothing, so it gets UNCLASSIFIED without a lookup.
    """
    return classification_of(view, bucket) if bucket.object_lock else UNCLASSIFIED


def extend_retention(lock: Lock, until_unix_ms: int) -> Lock:
    """Extends the lock to `until_unix_ms` in compliance mode, unless it already lasts that long."""
    if until_unix_ms <= lock.until_unix_ms:
        return lock
    return Lock(mode=LockMode.COMPLIANCE, until_unix_ms=until_unix_ms, hold=lock.hold)


def with_class_lock(classification: Classification, version: ObjectRow) -> ObjectRow:
    """Returns the version with the retention and legal hold of its data classes added to its lock.

    Shards store only the version's own lock, and know nothing of data classes.
    """
    if version.marker or not classification.has_retention_or_hold:
        return version
    classes = classification.classify_object(version.key, decode_headers(version.headers).tags)
    lock = extend_retention(version.lock, classification.retention_end_ms(classes, stamp_ms(version.modified)))
    return replace(version, lock=replace(lock, hold=lock.hold or classification.find_hold(classes) is not None))


def require_deletable(classification: Classification, version: ObjectRow, now_unix_ms: int) -> None:
    """Raises PermissionDenied classification.held or classification.retained if a class protects the version."""
    if version.marker:
        return
    classes = classification.classify_object(version.key, decode_headers(version.headers).tags)
    if hold := classification.find_hold(classes):
        raise PermissionDenied(
            "classification.held",
            f"data class {hold.data_class} is under legal hold",
            hint="an admin can release the hold with `dwctl compliance hold release`",
        )
    if (until := classification.retention_end_ms(classes, stamp_ms(version.modified))) > now_unix_ms:
        raise PermissionDenied(
            "classification.retained",
            f"the data class of this version retains it until {format_time(until)}",
            hint="retry after that time",
        )


def require_class_kept(
    classification: Classification, caller: Caller, version: ObjectRow, changed: ObjectHeaders, now_unix_ms: int
) -> None:
    """Checks that the new tags do not remove a protected data class or lower the object's class.

    Raises PermissionDenied classification.lowering, or the errors of `require_deletable`.
    """
    if not classification.labels:
        return
    before = classification.classify_object(version.key, decode_headers(version.headers).tags)
    after = classification.classify_object(version.key, changed.tags)
    lost = tuple(label for label in classification.labels if label.data_class in before - after)
    require_deletable(replace(classification, labels=lost), version, now_unix_ms)
    if is_downgrade(before, after) and not caller.admin:
        raise PermissionDenied(
            "classification.lowering", "these tags would lower the object's data class", hint="contact an administrator"
        )
