"""Edits the classification of buckets: their data class labels, retentions and legal holds.

An edit applies to one bucket, which may be a deleted one, or to all buckets. Each write is a compare-and-swap on the
stored classification, so that concurrent operators cannot overwrite each other's edits.

An edit to several buckets is first validated for all of them, and then applied to one bucket at a time. It can be
repeated if it is interrupted.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from dwd.base.errors import Busy, Conflict, InvalidArgument, NotFound, SafetyRefused
from dwd.base.formats.classification import (
    ALL_BUCKETS,
    CLASSIFICATION,
    RECORD_KIND,
    UNCLASSIFIED,
    Classification,
    DataClass,
    Hold,
    Retention,
    decode_classification,
    encode_classification,
)
from dwd.base.frozen import frozen
from dwd.base.strong_buckets import strong_unsupported_error
from dwd.base.units import KIB
from dwd.base.work import collect
from dwd.features.compliance.classification.core import changes
from dwd.features.compliance.classification.core.changes import Selector
from dwd.meta.core.control.documents import DOCUMENT_BYTES_MAX, ENABLED, OBJECT_LOCK, VERSIONING
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.records import Records, retry_on_conflict
from dwd.net.middleware.current import record_audit_change
from dwd.objects.context import Context, read_current_bucket
from dwd.objects.core.object_lock import LockRule, encode_rule
from dwd.objects.documents import read_document, store_document
from dwd.runtime.turns import run_in_steps

ATTEMPTS = 10
CALL_SECONDS = 20.0
Edit = Callable[[Classification], Classification]


@frozen
class Change:
    bucket: str
    before: Classification
    after: Classification
    gains_lock: bool
    """The change enables versioning and object lock on the bucket. Neither can be undone."""


@frozen
class _Stored:
    """A classification together with where it is stored.

    For an existing bucket, `row` is the bucket's metadata and `document` is the encoded classification. The rules of a
    deleted bucket and the cluster-wide rules are records in the control Raft group. For those, `revision` is the
    record's revision.
    """

    value: Classification
    row: BucketRow | None = None
    document: bytes = b""
    revision: int = ABSENT


class Classifier:
    """Edits classifications. With `preview`, it only reports what would change.

    Any edit may raise NotFound objects.no_such_bucket.
    """

    def __init__(self, context: Context, *, preview: bool = False) -> None:
        self._context, self._preview = context, preview
        self._records = Records(RECORD_KIND, Classification, meta=context.meta, clock=context.clock)

    async def read_classifications(self, bucket: str = "") -> dict[str, Classification]:
        """Returns the classifications by bucket name: of `bucket` alone, or of all buckets if `bucket` is empty.

        Deleted buckets that still have a classification are included.
        """
        if bucket == ALL_BUCKETS:
            raise NotFound("objects.no_such_bucket", f"bucket {bucket} not found", hint="specify an existing bucket")
        if bucket:
            return {bucket: (await self._read_stored(bucket)).value}
        await self._context.meta.refresh_view(deadline=self._deadline())
        deleted = {record.name: record.value async for record in self._records.each() if record.name != ALL_BUCKETS}
        view = self._context.meta.view
        existing = ((name, view.classification(name)) for name in view.buckets_with_document(CLASSIFICATION))
        return deleted | dict(await run_in_steps(collect(existing, 16)))

    async def read_cluster_rules(self) -> Classification:
        """Returns the cluster-wide retentions and legal holds.

        When a bucket gains a data class, it inherits the cluster-wide rules for that class.
        """
        return changes.merge_cluster_rules(
            (await self._read_stored(ALL_BUCKETS)).value, (await self.read_classifications()).values()
        )

    async def set_label(self, bucket: str, at: Selector, data_class: DataClass | None, *, lower: bool) -> list[Change]:
        """Sets or removes the class of the selected objects. Raises as `changes.apply_label` does."""
        _ = await self.read_classifications(bucket)  # refuses a name that is no bucket's
        cluster = await self.read_cluster_rules()

        def edit(old: Classification) -> Classification:
            return changes.inherit_cluster_rules(old, changes.apply_label(old, at, data_class, lower=lower), [cluster])

        return await self._change([bucket], edit)

    async def set_retention(self, bucket: str, retention: Retention, *, shorten: bool) -> list[Change]:
        """Sets a class's retention in one bucket, or in all.

        Raises SafetyRefused classification.shortening, and NotFound classification.nothing_classified.
        """

        def edit(old: Classification) -> Classification:
            if changes.shortens_retention(old, retention) and not shorten:
                message = f"this would shorten the retention of {retention.data_class}"
                raise SafetyRefused("classification.shortening", message, hint="pass --shorten and --reason")
            return changes.with_retention(old, retention)

        return await self._change(await self._find_buckets(retention.data_class, bucket), edit, everywhere=not bucket)

    async def place_hold(self, bucket: str, hold: Hold) -> list[Change]:
        """Places a legal hold in one bucket, or in all. Raises NotFound classification.nothing_classified."""
        buckets = await self._find_buckets(hold.data_class, bucket)
        return await self._change(buckets, lambda old: changes.with_hold(old, hold), everywhere=not bucket)

    async def release_hold(self, name: str) -> list[Change]:
        """Releases a legal hold everywhere. Raises NotFound classification.no_such_hold."""
        held = [
            bucket
            for bucket, rules in (await self.read_classifications()).items()
            if name in {h.name for h in rules.holds}
        ]
        if not held and name not in {hold.name for hold in (await self.read_cluster_rules()).holds}:
            message = f"legal hold {name[:64]!r} not found"
            raise NotFound("classification.no_such_hold", message, hint="see `dwctl compliance classes`")
        return await self._change(held, lambda old: changes.without_hold(old, name), everywhere=True)

    async def _find_buckets(self, data_class: DataClass, bucket: str) -> list[str]:
        """Returns the buckets that have the data class. If `bucket` is given, only that bucket is considered.

        Raises NotFound if there are none. As an exception, a search of all buckets may return an empty list if the
        class has a cluster-wide retention.
        """
        buckets = [
            name
            for name, rules in (await self.read_classifications(bucket)).items()
            if data_class in rules.possible_classes()
        ]
        if not buckets and (bucket or not (await self.read_cluster_rules()).retention_seconds(data_class)):
            raise NotFound(
                "classification.nothing_classified",
                f"nothing {f'in bucket {bucket} ' if bucket else ''}has the class {data_class}",
                hint=f"run `dwctl compliance classify {bucket or 'BUCKET'} {data_class}` first",
            )
        return buckets

    async def _change(self, buckets: Sequence[str], edit: Edit, *, everywhere: bool = False) -> list[Change]:
        planned = [(await self._plan_change(bucket, edit))[0] for bucket in buckets]
        if everywhere:
            _ = edit(await self.read_cluster_rules())
        if self._preview:
            return planned
        await self._migrate_cluster_rules()
        if everywhere:
            _ = await self._apply_edit(ALL_BUCKETS, edit)
        return [replace(change, after=await self._apply_edit(change.bucket, edit)) for change in planned]

    async def _migrate_cluster_rules(self) -> None:
        """Copies cluster-wide retentions and holds from the buckets into the cluster's record.

        Earlier releases stored these rules only in buckets, where a change could drop them.
        """

        async def attempt() -> None:
            old = await self._read_stored(ALL_BUCKETS)
            if (
                new := changes.merge_cluster_rules(old.value, (await self.read_classifications()).values())
            ) != old.value:
                await self._records.put(ALL_BUCKETS, new, expected=old.revision)

        await retry_on_conflict("the retentions and holds for all buckets", attempt)

    async def _plan_change(self, bucket: str, edit: Edit) -> tuple[Change, _Stored]:
        old = await self._read_stored(bucket)
        after = edit(old.value)
        if old.row is not None and len(encode_classification(after)) > DOCUMENT_BYTES_MAX:
            message = f"the labels and legal holds of {bucket} can total at most {DOCUMENT_BYTES_MAX // KIB} KiB"
            raise InvalidArgument("meta.blob_length", message, hint="classify by tag, or by shorter prefixes")
        if after.has_retention_or_hold and self._context.meta.view.get_strong_config(bucket):
            raise strong_unsupported_error(bucket, "retention and legal holds")
        gains_lock = after.has_retention_or_hold and old.row is not None and not old.row.object_lock
        return Change(bucket=bucket, before=old.value, after=after, gains_lock=gains_lock), old

    async def _apply_edit(self, bucket: str, edit: Edit) -> Classification:
        context = self._context
        for _ in range(ATTEMPTS):
            change, old = await self._plan_change(bucket, edit)
            if change.gains_lock:
                await store_document(context, bucket, VERSIONING, ENABLED, deadline=self._deadline())
                await store_document(context, bucket, OBJECT_LOCK, encode_rule(LockRule()), deadline=self._deadline())
            try:  # also where nothing changes: an earlier try may not have reached all shards
                await self._write(change, old)
            except Conflict as error:
                if error.code not in {"meta.document_changed", "meta.bucket_stale", "meta.record_changed"}:
                    raise
            else:
                return change.after
        raise Busy(
            "classification.contended",
            f"too many concurrent changes to the classes of {bucket}",
            hint="retry the command",
        )

    async def _write(self, change: Change, old: _Stored) -> None:
        name, new = change.bucket, encode_classification(change.after)
        if old.row is not None:
            await store_document(
                self._context, name, CLASSIFICATION, new, replaces=old.document, deadline=self._deadline()
            )
        else:  # control removes a record that has become empty
            await self._records.put(name, change.after, expected=old.revision)
            record_audit_change(
                f"{CLASSIFICATION} of {name}",
                *(changes.describe_additions(UNCLASSIFIED, rules) for rules in (old.value, change.after)),
            )

    async def _read_stored(self, name: str) -> _Stored:
        record = await self._records.find(name)
        if record is not None:
            return _Stored(value=record.value, revision=record.revision)
        if name == ALL_BUCKETS:
            return _Stored(value=UNCLASSIFIED)
        row = await read_current_bucket(self._context, name, deadline=self._deadline())
        document = await read_document(self._context, name, CLASSIFICATION, deadline=self._deadline())
        return _Stored(value=decode_classification(document), row=row, document=document)

    def _deadline(self) -> float:
        return self._context.clock.monotonic() + CALL_SECONDS
