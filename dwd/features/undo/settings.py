"""Finds the bucket settings that changed since a time, and decides which of them an undo reverts.

An undo only lists the settings whose change can delete copies, weaken locks or send data elsewhere. Their own commands
have checks that an undo must not bypass.
"""

from collections.abc import Sequence
from itertools import takewhile

from dwd.base.escaping import escape_invisible
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_from_unix_ms, stamp_ms
from dwd.base.replication import SEEDED
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.units import format_instant, join_first_few
from dwd.base.writers import UNKNOWN
from dwd.features.backup.context import DrContext
from dwd.features.undo.decisions import NO_END
from dwd.features.undo.spec import UNDO_USER, UndoSpec
from dwd.meta.core.control.documents import ENABLED, RULES, VERSIONING
from dwd.meta.core.control.queries import GetBucketDocuments
from dwd.objects.access.stored_format import KINDS as ACCESS_KINDS
from dwd.objects.core.lifecycle_rules import LIFECYCLE, decode_rules
from dwd.objects.documents import MIGRATION
from dwd.objects.lifecycle.core.rule_text import describe_rule
from dwd.objects.setting_history import AT_REST, PREFIX, SettingChange, hash_setting, read_history

RULES_SHOWN = 3
VALUE_CHARACTERS_MAX = 400
RULES_EARLY_MS, RULES_LATE_MS = 5_000, 60_000
"""Lifecycle rules act shortly before their change is recorded, and in other regions for a while after it."""
_HARMLESS = frozenset({LIFECYCLE, VERSIONING, "cors", "tagging"})
"""The kinds that no compliance framework guards."""
_REVERTIBLE = _HARMLESS | ACCESS_KINDS | {RULES, "website"}


@frozen
class ChangedSetting:
    kind: str
    description: str
    current: bytes = b""
    wanted: bytes | None = None
    """The value to store, or None if the setting is left alone."""


@frozen
class SettingsReview:
    changed: tuple[ChangedSetting, ...]
    expiry: tuple[int, int]
    """See `Selection.expiry`."""
    has_matched: bool = False
    """Whether a selected writer has changed a setting, even if that is undone already."""

    @property
    def reverted(self) -> list[ChangedSetting]:
        return [setting for setting in self.changed if setting.wanted is not None]


async def review_settings(dr: DrContext, spec: UndoSpec) -> SettingsReview:
    rows = (await dr.meta.read(GetBucketDocuments(bucket=spec.bucket), deadline=dr.deadline())).documents
    documents, since_ms = {row.kind: row.document for row in rows}, stamp_ms(spec.since)
    history = read_history(documents)
    recent = [change for change in history if change.last_unix_ms >= since_ms]
    digests = {change.kind: change.digest for change in history}
    kinds = {row.kind for row in rows if row.changed >= spec.since and not row.kind.startswith(PREFIX)}
    revertible = _HARMLESS if enabled_frameworks(dr.meta.view.topology(), spec.bucket) else _REVERTIBLE
    changed: list[ChangedSetting] = []
    for kind in sorted((kinds | {change.kind for change in recent}) - {SEEDED, MIGRATION}):
        current, changes = documents.get(kind, b""), [change for change in recent if change.kind == kind]
        if kind != AT_REST and digests.get(kind) != hash_setting(current):
            changed.append(_leave(kind, current, "", "its last change cannot be attributed"))
        elif setting := _review_changes(spec, changes, current, is_revertible=kind in revertible):
            changed.append(setting)
        elif not spec.selects(UNKNOWN) and any(change.writer == UNKNOWN for change in changes):
            changed.append(_leave(kind, current, "", "it has changed too often to be attributed"))
    expiry = _find_expiry_period(spec, [change for change in recent if change.kind == LIFECYCLE])
    return SettingsReview(
        changed=tuple(changed), expiry=expiry, has_matched=any(spec.selects(change.writer) for change in recent)
    )


def _review_changes(
    spec: UndoSpec, changes: Sequence[SettingChange], current: bytes, *, is_revertible: bool
) -> ChangedSetting | None:
    selected = [change for change in changes if spec.selects(change.writer)]
    while len(changes) > 1 and changes[-1].user == UNDO_USER and not spec.selects(changes[-1].writer):
        same = [index for index, change in enumerate(changes[:-1]) if change.digest == changes[-1].digest]
        if not same:
            break
        changes = changes[: same[-1] + 1]  # an earlier undo has brought back that change's value
    undone = list(takewhile(lambda change: spec.selects(change.writer), reversed(changes)))
    earlier = {hash_setting(value) for change in undone[-1:] or selected if (value := change.before) is not None}
    if not selected or changes[-1].digest in earlier:  # it has been changed back
        return None
    first = undone[-1] if undone else selected[0]
    kind, before = first.kind, first.before
    by = f" by {escape_invisible(str(first.writer)) or 'several writers'} at {format_instant(first.first_unix_ms)}"
    if not undone:
        reason = f"{escape_invisible(str(changes[-1].writer)) or 'several writers'} changed it afterwards"
    elif not is_revertible or (kind == VERSIONING and before != ENABLED):
        reason = "an undo does not change it back"
    elif before is None or first.first_unix_ms < stamp_ms(spec.since):
        reason = "its earlier value was not kept"
    elif spec.prefix or spec.keep_settings:
        reason = "this undo changes only objects"
    else:
        values = f"from [{_describe_value(kind, current)}] to [{_describe_value(kind, before)}]"
        description = f"revert setting {kind}, changed{by}, {values}"
        return ChangedSetting(kind=kind, description=description, current=current, wanted=before)
    return _leave(kind, current, by, reason)


def _leave(kind: str, current: bytes, by: str, reason: str) -> ChangedSetting:
    value = f"; it is now [{_describe_value(kind, current)}]" if kind in _REVERTIBLE else ""
    return ChangedSetting(kind=kind, description=f"setting {kind} was changed{by}, and stays because {reason}{value}")


def _describe_value(kind: str, value: bytes) -> str:
    if not value:
        return "none"
    if kind == LIFECYCLE:
        enabled = [describe_rule(rule) for rule in decode_rules(value).rules if rule.enabled]
        text = join_first_few(enabled, RULES_SHOWN) or "no enabled rule"
    else:
        text = " ".join(value.decode(errors="replace").split())
    text = escape_invisible(text)
    return text if len(text) <= VALUE_CHARACTERS_MAX else f"{text[:VALUE_CHARACTERS_MAX]}..."


def _find_expiry_period(spec: UndoSpec, changes: Sequence[SettingChange]) -> tuple[int, int]:
    no_rules = hash_setting(b"")
    selected = [
        index
        for index, change in enumerate(changes)
        if spec.selects(change.writer)
        and change.user != UNDO_USER
        and (change.digest != no_rules or change.first_unix_ms < change.last_unix_ms)  # joined changes hide their rules
    ]
    if not selected:
        return 0, 0
    later = changes[selected[-1] + 1 :]
    end = stamp_from_unix_ms(later[0].first_unix_ms + RULES_LATE_MS) if later else NO_END
    return stamp_from_unix_ms(changes[selected[0]].first_unix_ms - RULES_EARLY_MS), end
