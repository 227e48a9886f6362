"""Changes the labels, retentions and legal holds of buckets.

Every change names the document that it replaces, so that two operators cannot undo each other. A change of several
buckets is judged for all of them first, and then made one by one. Where it breaks off, it can be repeated.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from dwd.base.classification import (
    CLASSIFICATION,
    VERSION,
    Classification,
    DataClass,
    Hold,
    Retention,
    decode_classification,
    encode_classification,
)
from dwd.base.errors import Busy, Conflict, NotFound, SafetyRefused
from dwd.base.pacts import not_offered
from dwd.base.work import collect
from dwd.classification.core import changes
from dwd.classification.core.changes import Selector
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.objects.context import Context, fresh_bucket
from dwd.objects.core.locking import LockRule, encode_rule
from dwd.objects.documents import keep_document, kept_document, require_known
from dwd.runtime.turns import in_turns

ATTEMPTS = 10
CALL_SECONDS = 20.0
Edit = Callable[[Classification], Classification]


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    bucket: str
    before: Classification
    after: Classification
    gains_lock: bool
    """The bucket gets versioning and object lock for it. Neither can be taken back."""


class Classifier:
    """With `preview` it says what would change, and changes nothing.

    Every change raises NotFound objects.no_such_bucket, and Unavailable while an upgrade is under way.
    """

    def __init__(self, context: Context, *, preview: bool = False) -> None:
        self._context, self._preview = context, preview

    async def classified(self, bucket: str = "") -> dict[str, Classification]:
        """Returns the classification of that bucket, or of all that have one."""
        if bucket:
            await fresh_bucket(self._context, bucket, deadline=self._soon())
            return {bucket: decode_classification(await self._document(bucket))}
        await self._document("")  # brings this node's copy of control up to date
        view = self._context.meta.view
        found = ((name, view.classification(name)) for name in view.buckets_with(CLASSIFICATION))
        return dict(await in_turns(collect(found, 16)))

    async def label(self, bucket: str, at: Selector, data_class: DataClass | None, *, lower: bool) -> list[Change]:
        """Raises as `changes.labelled` does."""
        others = (await self.classified()).values()

        def edit(old: Classification) -> Classification:
            return changes.inheriting(old, changes.labelled(old, at, data_class, lower=lower), others)

        return await self._change([bucket], edit)

    async def retain(self, bucket: str, retention: Retention, *, shorten: bool) -> list[Change]:
        """Raises SafetyRefused classification.shortening; NotFound classification.nothing_classified."""

        def edit(old: Classification) -> Classification:
            if changes.shortens(old, retention) and not shorten:
                message = f"that would shorten the retention of {retention.data_class}"
                raise SafetyRefused("classification.shortening", message, hint="say --shorten and --reason")
            return changes.with_retention(old, retention)

        return await self._change(await self._having(retention.data_class, bucket), edit)

    async def place(self, bucket: str, hold: Hold) -> list[Change]:
        """Raises NotFound classification.nothing_classified."""
        return await self._change(await self._having(hold.data_class, bucket), lambda old: changes.with_hold(old, hold))

    async def release(self, name: str) -> list[Change]:
        """Raises NotFound classification.no_such_hold."""
        held = [bucket for bucket, one in (await self.classified()).items() if name in {h.name for h in one.holds}]
        if not held:
            message = f"there is no hold {name[:64]!r}"
            raise NotFound("classification.no_such_hold", message, hint="see `dwctl compliance classes`")
        return await self._change(held, lambda old: changes.without_hold(old, name))

    async def _having(self, data_class: DataClass, bucket: str) -> list[str]:
        found = [name for name, one in (await self.classified(bucket)).items() if data_class in one.possible()]
        if not found:
            raise NotFound(
                "classification.nothing_classified",
                f"nothing {f'in bucket {bucket} ' if bucket else ''}has the class {data_class}",
                hint=f"first say `dwctl compliance classify {bucket or 'BUCKET'} {data_class}`",
            )
        return found

    async def _change(self, buckets: Sequence[str], edit: Edit) -> list[Change]:
        require_known(self._context, VERSION)
        judged = [(await self._judge(bucket, edit))[0] for bucket in buckets]
        return judged if self._preview else [await self._make(bucket, edit) for bucket in buckets]

    async def _judge(self, bucket: str, edit: Edit) -> tuple[Change, bytes]:
        row, document = await fresh_bucket(self._context, bucket, deadline=self._soon()), await self._document(bucket)
        before = decode_classification(document)
        after = edit(before)
        if after.keeps and self._context.meta.view.pact(bucket):
            raise not_offered(bucket, "retention and legal holds")
        return Change(
            bucket=bucket, before=before, after=after, gains_lock=after.keeps and not row.object_lock
        ), document

    async def _make(self, bucket: str, edit: Edit) -> Change:
        context, locked = self._context, False
        for _ in range(ATTEMPTS):
            change, old = await self._judge(bucket, edit)
            if change.gains_lock:
                locked = True
                await keep_document(context, bucket, VERSIONING, ENABLED, deadline=self._soon())
                await keep_document(context, bucket, OBJECT_LOCK, encode_rule(LockRule()), deadline=self._soon())
            try:  # also where nothing changes: an earlier try may not have reached all shards
                new = encode_classification(change.after)
                await keep_document(context, bucket, CLASSIFICATION, new, replaces=old, deadline=self._soon())
            except Conflict as error:
                if error.code not in {"meta.document_changed", "meta.bucket_stale"}:
                    raise
            else:
                return replace(change, gains_lock=locked)
        raise Busy("classification.contended", f"others keep changing the classes of {bucket}", hint="try again")

    async def _document(self, bucket: str) -> bytes:
        return await kept_document(self._context, bucket, CLASSIFICATION, deadline=self._soon())

    def _soon(self) -> float:
        return self._context.clock.monotonic() + CALL_SECONDS
