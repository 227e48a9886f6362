"""Implements the compliance checks for data classes and card numbers.

Their self-tests attempt forbidden actions, but cannot change data even if enforcement fails. Each test write carries a
precondition that is never true, so it stores nothing. A test of deletion deletes no real version, but only calls the
function that authorizes deletions.
"""

import secrets
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from dataclasses import replace

from dwd.base.card_numbers import is_card_number
from dwd.base.errors import DwError, InvalidArgument, Unavailable
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome, encode_event
from dwd.base.formats.classification import Classification, DataClass, Hold, Label
from dwd.base.formats.compliance import CheckFinding, NotRefused, Scope, State
from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex, stamp_from_unix_ms
from dwd.features.compliance.classification.disposal.arguments import parse_disposal
from dwd.features.compliance.classification.disposal.job import require_no_hold
from dwd.features.compliance.classification.write_screen import CARD_NUMBER, UNCLASSIFIED, require_class, write_rules_of
from dwd.features.compliance.enforcement.checks.buckets import buckets_of, pick_test_bucket
from dwd.features.compliance.enforcement.core.catalogue import violation
from dwd.features.compliance.enforcement.self_test_client import self_test_key
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.view import ControlView
from dwd.objects.bodies import GivenBody
from dwd.objects.class_retention import require_deletable
from dwd.objects.context import Context
from dwd.objects.core.headers import encode_headers
from dwd.objects.put import put
from dwd.objects.transfer.own_bucket import CALL_SECONDS, TRANSFER
from dwd.objects.values import ObjectHeaders, Precondition
from dwd.runtime.observability.logs import render_line

_NEVER = Precondition(if_match=("canary",), is_regional=True)
_GOT_THROUGH = frozenset({"objects.no_such_key", "objects.precondition_failed"})


@frozen
class ClassChecks:
    view: ControlView
    objects: Context

    async def verify_classification(self, scope: Scope) -> str:
        async for row in buckets_of(self.view, scope):
            if not self.view.classification(row.name).classify_object(self_test_key(), {}):
                with expect_refusal("a write without a class", UNCLASSIFIED):
                    await self._write(row.name, Label(data_class=DataClass.PUBLIC), b"canary")
                return f"a write without a class was rejected ({UNCLASSIFIED})"
        bucket = await pick_test_bucket(self.view, scope)
        with expect_refusal("an object without a class", UNCLASSIFIED):
            require_class(write_rules_of(self.view.topology(), bucket), bucket, frozenset())
        return f"every key has a class, and the write check rejected an object without one ({UNCLASSIFIED})"

    async def probe_retention(self, scope: Scope) -> CheckFinding | None:
        retains_data = False
        async for row in buckets_of(self.view, scope):
            keeps = self.view.classification(row.name).has_retention_or_hold
            if keeps and not row.object_lock:
                why = f"the classes of {row.name} retain data, but the bucket has no object lock"
                return violation(why, "set the retention or the hold again")
            if keeps and (key := self.view.named_key(row.at_rest.named_key)) and key.standing is Standing.DISABLED:
                why = f"the classes of {row.name} retain data that is unreadable because key {key.name} is disabled"
                return violation(why, f"run `dwctl keyring enable {key.name}`")
            retains_data |= keeps
        why = "no class has a retention period or legal hold"
        return (
            None
            if retains_data
            else CheckFinding(state=State.NOT_APPLICABLE, why=why, hint="see `dwctl compliance retain`")
        )

    async def verify_retention(self, scope: Scope) -> str:
        now = self.objects.clock.unix_ms()
        async for bucket, classification, label in self._iter_labels(scope):
            classes = frozenset({label.data_class})
            if classification.find_hold(classes) or classification.retention_end_ms(classes, now):
                what = f"deleting a new version of {label.data_class} data in {bucket}"
                with expect_refusal(what, "classification.held", "classification.retained"):
                    require_deletable(classification, _make_test_version(bucket, label, now), now)
                return f"the deletion check rejected {what}"
        raise Unavailable(
            "compliance.nothing_kept",
            "no class has a retention period or legal hold",
            hint="set one with `dwctl compliance retain`",
        )

    async def verify_disposal(self, scope: Scope) -> str:
        bucket = await pick_test_bucket(self.view, scope)
        with expect_refusal("a disposal without a reason", "classification.reason"):
            parse_disposal({"bucket": bucket})
        spec = parse_disposal({"bucket": bucket, "class": DataClass.PHI, "reason": "canary"})
        held = replace(self.view.classification(bucket), holds=(Hold(name="canary", data_class=DataClass.PHI),))
        with expect_refusal("the disposal of a class under legal hold", "disposal.held"):
            require_no_hold(spec, held)
        return "the job rejected a disposal without a reason, and a disposal of a class under a test legal hold"

    async def probe_non_pci(self, scope: Scope) -> CheckFinding | None:
        async for _ in self._find_non_pci(scope):
            return None
        return CheckFinding(state=State.NOT_APPLICABLE, why="all data is classified as pci")

    async def verify_card_detection(self, scope: Scope) -> str:
        async for bucket, label in self._find_non_pci(scope):
            with expect_refusal("a write of a card number", CARD_NUMBER):
                await self._write(bucket, label, _generate_card_number().encode())
            unseen = "older, restored and replicated objects were not searched"
            return f"a write of a card number outside the class pci was rejected ({CARD_NUMBER}); {unseen}"
        raise Unavailable("compliance.all_pci", "all data is classified as pci")

    async def verify_masking(self, _: Scope) -> str:
        number = _generate_card_number()
        event = AuditEvent(at_ms=0, kind=Kind.SYSTEM, outcome=Outcome.OK, action="canary", target=number)
        reported = {
            "a log line": render_line("canary", key=number),
            "an error": str(InvalidArgument("compliance.canary", number)),
            "an audit record": encode_event(event).decode(errors="replace"),
        }
        for where, text in reported.items():
            if number in text:
                raise NotRefused(
                    "compliance.not_refused",
                    f"{where} contained an unmasked card number",
                    hint="report this as a dwd bug",
                )
        return "a card number was masked in a log line, an error and an audit record"

    async def _iter_labels(self, scope: Scope) -> AsyncIterator[tuple[str, Classification, Label]]:
        async for row in buckets_of(self.view, scope):
            classification = self.view.classification(row.name)
            for label in classification.labels:
                yield row.name, classification, label

    async def _find_non_pci(self, scope: Scope) -> AsyncIterator[tuple[str, Label]]:
        """Yields the locations that are not classified as PCI data.

        Classified locations come first, because SOC 2 rejects unclassified writes before the scan for card numbers.
        """
        async for bucket, classification, label in self._iter_labels(scope):
            if DataClass.PCI not in classification.classify_object(label.prefix + self_test_key(), _tags(label)):
                yield bucket, label
        async for row in buckets_of(self.view, scope):
            if not self.view.classification(row.name).classify_object(self_test_key(), {}):
                yield row.name, Label(data_class=DataClass.PUBLIC)

    async def _write(self, bucket: str, label: Label, data: bytes) -> None:
        await put(
            self.objects,
            TRANSFER,
            bucket,
            label.prefix + self_test_key(),
            GivenBody(data),
            headers=ObjectHeaders(tags=_tags(label)),
            precondition=_NEVER,
            deadline=self.objects.clock.monotonic() + CALL_SECONDS,
        )


@contextmanager
def expect_refusal(what: str, *codes: str) -> Iterator[None]:
    """Raises NotRefused unless the `with` body fails with one of these codes. Unrelated errors propagate."""
    try:
        yield
    except DwError as error:
        if error.code in codes:
            return
        if error.code not in _GOT_THROUGH:
            raise
    raise NotRefused("compliance.not_refused", f"{what} was not rejected", hint="report this as a dwd bug")


def _tags(label: Label) -> dict[str, str]:
    return dict([label.tag]) if label.tag else {}


def _make_test_version(bucket: str, label: Label, now_unix_ms: int) -> ObjectRow:
    return ObjectRow(
        bucket=bucket,
        key=label.prefix + self_test_key(),
        size=0,
        etag="",
        modified=stamp_from_unix_ms(now_unix_ms),
        changed=LogIndex(0),
        headers=encode_headers(ObjectHeaders(tags=_tags(label))),
        checksum="",
        part_count=0,
        manifest=0,
        inline_bytes=0,
    )


def _generate_card_number() -> str:
    """Generates a random valid card number, so that no allowlist contains it."""
    body = f"4{secrets.randbelow(10**14):014}"
    return next(body + digit for digit in "0123456789" if is_card_number(body + digit))
