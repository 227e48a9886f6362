"""Validates and commits changes to the cluster settings.

Invariant: a change is committed only if the settings version that it was validated against is still the latest. Two
concurrent changes that are each valid therefore cannot combine into contradictory settings.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace

from dwd.api.admin.context import OPERATOR, AdminContext
from dwd.api.admin.points import NOT_ROLLED_BACK, SETTINGS_CHECKS
from dwd.api.admin.settings.checks import CHECKED_WHEN_UNSET, CHECKS
from dwd.api.admin.settings.names import format_setting_key, format_stored_value
from dwd.api.admin.settings.needed_versions import require_supported
from dwd.api.admin.settings.snapshot import Snapshot, read_snapshot
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import Busy, Conflict, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, NodeId, RegionId, stamp_ms
from dwd.base.remarks import sanitize_remark
from dwd.base.settings.declaration import BAD_VALUE, AnySetting, Values
from dwd.base.settings.keys import split_key
from dwd.base.settings.proposal import Proposal
from dwd.base.units import format_time
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.meta.core.control.commands import ControlCommand, SetSetting
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingChangeRow, SettingEdit
from dwd.meta.records import retry_on_conflict
from dwd.net.middleware.current import guard_change, record_audit_change
from dwd.objects.settings import MINIO_COMPATIBLE
from dwd.objects.values import VersionRequest
from dwd.runtime.concurrency import for_each_concurrent

BUCKETS_AT_ONCE = 16
CHANGES_SHOWN = 5
_SEE = "run `dwctl settings history` to list versions"


@frozen
class Plan:
    """A proposed change of the settings, validated against the settings as they were at `version`."""

    version: int
    proposal: Proposal
    reason: str = ""
    notes: tuple[str, ...] = ()
    pinned: bool = False
    """Whether the plan fails if any setting changes concurrently, even one that the plan does not edit.

    Rollbacks set this. "Undo the last change", for example, would undo a different change if planned again later.
    """


Planner = Callable[[Snapshot], Plan]


def parse_edit(
    setting: AnySetting,
    text: str | None,
    *,
    node: NodeId | None = None,
    bucket: str = "",
    region: RegionId | None = None,
    code: str = BAD_VALUE,
) -> SettingEdit:
    """Parses the value that an operator entered into an edit. If `text` is None, the edit unsets the setting.

    Raises InvalidArgument with `code`, which lets an API method keep the error code that earlier releases returned.
    """
    value = "" if text is None else setting.kind.store(setting.parse(text, code=code))
    return SettingEdit(key=setting.key(node=node, bucket=bucket, region=region), value=value)


async def change(context: AdminContext, requested: Collection[SettingEdit], *, by: str) -> None:
    """Applies all of the edits or none. Raises whatever `plan_edits` and `apply_plan` raise."""
    await apply_plan(context, lambda snapshot: plan_edits(context, requested, snapshot), by=by)


def plan_edits(
    context: AdminContext, requested: Collection[SettingEdit], snapshot: Snapshot, new_chain: str = ""
) -> Plan:
    """Validates the edits and returns their plan.

    Raises InvalidArgument settings.twice or settings.ineffective, and the errors of `check_edits`.
    """
    edits = {edit.key: edit.value for edit in requested}
    if twice := [edit.key for edit in requested if edits[edit.key] != edit.value]:
        message = f"{format_setting_key(context, twice[0])} is specified twice"
        raise InvalidArgument("settings.twice", message, hint="specify it only once")
    proposal = check_edits(context, edits, snapshot, new_chain)
    proposal.require_effective()
    return Plan(version=snapshot.version, proposal=proposal)


def check_edits(context: AdminContext, edits: Mapping[str, str], snapshot: Snapshot, new_chain: str = "") -> Proposal:
    """Checks the edits against other settings, the features' rules and the cluster's state.

    Raises Conflict meta.version_needed, InvalidArgument settings.contradiction, or the error of the check that fails.
    """
    proposal = Proposal(CATALOGUE, snapshot.texts(), edits, new_chain)
    require_supported(proposal.edits, context.meta.version(CONTROL_GROUP))
    proposal.require_consistent()
    for feature_check in SETTINGS_CHECKS.load_all():
        feature_check(context, proposal)
    for key, text in proposal.edits.items():
        name, scope = split_key(key)
        if (text or name in CHECKED_WHEN_UNSET) and name in CATALOGUE and (check := CHECKS.get(CATALOGUE[name])):
            check(context, Values(proposal.after, scope))
    return proposal


async def make_plan(context: AdminContext, planner: Planner, *, expected: int | None = None) -> Plan:
    """Plans a change without applying it. Raises Conflict settings.changed if the version is not `expected`."""
    snapshot = await read_snapshot(context)
    if expected is not None and expected != snapshot.version:
        raise _make_conflict_error(context, snapshot, snapshot.list_changes_after(expected))
    plan = planner(snapshot)
    return replace(plan, notes=plan.notes + await check_minio_mode_change(context, plan.proposal))


async def apply_plan(
    context: AdminContext, planner: Planner, *, by: str, reason: str = "", expected: int | None = None
) -> tuple[Plan, int]:
    """Plans and commits a change. Returns the plan and the new version once the local replica has that version.

    Raises Conflict settings.changed if someone else changed one of the same values concurrently. If `expected` is
    given, it also raises that error if the settings are no longer at that version.
    """
    reason = sanitize_remark(reason, "settings.reason")
    plan: Plan | None = None

    async def plan_and_commit() -> tuple[Plan, int]:
        nonlocal plan
        if plan is not None:
            snapshot = await read_snapshot(context)
            if conflicts := [
                row
                for row in snapshot.list_changes_after(plan.version)
                if plan.pinned or row.key in plan.proposal.edits
            ]:
                raise _make_conflict_error(context, snapshot, conflicts)
        plan = await make_plan(context, planner, expected=expected)
        return plan, await _commit(context, plan, by=by, reason=reason or plan.reason)

    busy = Busy(
        "settings.contended",
        "the settings keep being changed concurrently; your change was not applied",
        hint="try again",
    )
    return await retry_on_conflict("the settings", plan_and_commit, conflict="meta.settings_changed", busy=busy)


def plan_rollback(context: AdminContext, to: int | None, name: str, skip: Collection[str], snapshot: Snapshot) -> Plan:
    """Plans a new settings version that undoes every change after version `to`, or the last change if `to` is None.

    With `name`, only that setting is rolled back. Settings in `skip` are never rolled back. Raises NotFound
    settings.no_such_version or settings.no_history, and whatever `check_edits` raises.
    """
    changes = [
        row for row in snapshot.changes if (setting := split_key(row.key)[0]) not in skip and name in {"", setting}
    ]
    if to is None:
        if not changes:
            raise NotFound(
                "settings.no_history", f"the history contains no change to {name or 'any setting'}", hint=_SEE
            )
        to = changes[0].version - 1
    if not snapshot.oldest_version <= to <= snapshot.version:
        message = (
            f"version {to} is not in the history, which has versions {snapshot.oldest_version} to {snapshot.version}"
        )
        raise NotFound("settings.no_such_version", message, hint=_SEE)
    undone = [row for row in changes if row.version > to]
    switches = sorted({row.key for row in undone if any(stays(row.key) for stays in NOT_ROLLED_BACK.load_all())})
    undone = [row for row in undone if row.key not in switches]
    edits = {row.key: row.before for row in undone if _owner_still_exists(context, row)}
    gone = sorted({row.key for row in undone} - edits.keys())
    return Plan(
        version=snapshot.version,
        proposal=check_edits(context, edits, snapshot),
        pinned=True,
        reason=f"rollback to version {to}",
        notes=(
            *(f"{format_setting_key(context, key)} is skipped: its owner has been removed." for key in gone),
            *(
                f"{format_setting_key(context, key)} is skipped: only `dwctl compliance` can change it."
                for key in switches
            ),
        ),
    )


async def _commit(context: AdminContext, plan: Plan, *, by: str, reason: str) -> int:
    meta, proposal = context.meta, plan.proposal
    if not proposal.edits:
        return plan.version
    edits = tuple(SettingEdit(key=key, value=text) for key, text in proposal.edits.items())
    whole = ChangeSettings(edits=edits, by=by, reason=reason, expected=plan.version)
    commands: tuple[ControlCommand, ...] = (whole, *_build_tier_touch_commands(proposal))
    async with guard_change(proposal):
        receipts = [await meta.control(command, deadline=context.deadline()) for command in commands]
    for key, text in proposal.edits.items():
        record_audit_change(key, proposal.before.setting(key), text)
    await meta.refresh_view(deadline=context.deadline())
    return receipts[0].count


def _build_tier_touch_commands(proposal: Proposal) -> Iterable[SetSetting]:
    """Returns commands that update the modification time of each remote tier that a storage class stops using.

    A remote tier is a location on an external S3 server, and is defined by a setting. The commands rewrite that setting
    with the same value. Blocks may still be in transit to the tier, so its server cannot be removed until a grace
    period has passed since the setting was last modified.
    """
    left = filter(is_remote_tier, map(proposal.before.setting, proposal.edits))
    return [SetSetting(name=scheme, value=proposal.before.setting(scheme)) for scheme in left]


def _make_conflict_error(context: AdminContext, snapshot: Snapshot, changes: Collection[SettingChangeRow]) -> Conflict:
    lines = [
        f"  version {row.version}, {format_time(stamp_ms(row.changed))}, {row.by}: "
        f"{format_setting_key(context, row.key)} "
        f"from {format_stored_value(row.key, row.before) or 'unset'} "
        f"to {format_stored_value(row.key, row.after) or 'unset'}"
        for row in list(changes)[:CHANGES_SHOWN]
    ]
    if len(changes) > CHANGES_SHOWN:
        lines.append(f"  and {len(changes) - CHANGES_SHOWN} more")
    text = (
        "were changed concurrently, so your change was not applied:" if lines else f"are at version {snapshot.version}"
    )
    return Conflict(
        "settings.changed",
        "\n".join((f"the settings {text}", *lines)),
        hint="check `dwctl settings history`, then run the command again if it is still needed",
        version=snapshot.version,
    )


def _owner_still_exists(context: AdminContext, row: SettingChangeRow) -> bool:
    """Returns whether the setting's bucket or node still exists. A recreated bucket does not count."""
    view, (_, scope) = context.meta.view, split_key(row.key)
    if scope.bucket:
        bucket = view.bucket(scope.bucket)
        return bucket is not None and bucket.created <= row.changed
    return scope.node is None or view.topology().node(scope.node) is not None


async def check_minio_mode_change(context: AdminContext, proposal: Proposal) -> tuple[str, ...]:
    """Checks a change of MinIO compatibility, and returns notes for the operator.

    In that mode, clients cannot reach objects whose keys start with a slash. Raises InvalidArgument
    settings.contradiction if the change would hide such objects.
    """
    buckets = [scope.bucket for name, scope in map(split_key, proposal.edits) if name == MINIO_COMPATIBLE.name]
    if not buckets:
        return ()
    if not all(buckets):
        buckets = [info.name for info in await context.objects.buckets(OPERATOR, deadline=context.deadline())]

    async def check(bucket: str) -> None:
        was_on, is_on = (
            MINIO_COMPATIBLE.effective_value(texts, bucket=bucket) for texts in (proposal.before, proposal.after)
        )
        if is_on and not was_on and await _has_key_with_leading_slash(context, bucket):
            raise InvalidArgument(
                "settings.contradiction",
                f"bucket {bucket} has keys that start with a slash, which {MINIO_COMPATIBLE.name} makes unreachable",
                hint="rename those objects and delete their versions, or set it to off for this bucket",
            )

    await for_each_concurrent(buckets, check, at_once=BUCKETS_AT_ONCE)
    if context.meta.view.federation() is None:
        return ()
    return (f"{MINIO_COMPATIBLE.name} applies only to this region. Make the same change in the others.",)


async def _has_key_with_leading_slash(context: AdminContext, bucket: str) -> bool:
    request = VersionRequest(bucket=bucket, prefix="/", limit=1)
    try:
        return bool((await context.objects.list_versions(OPERATOR, request, deadline=context.deadline())).versions)
    except NotFound:
        return False
