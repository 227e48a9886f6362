"""Implements the job "upgrade.finalize", which activates the data formats of the running release.

The cluster stores a number, the active version, that decides which formats and commands the nodes may use. The job has
three steps:
1. It tests the migrations on copies of the data. A failure here changes nothing. The step is skipped if the job is
   forced, or if no rows would change.
2. It gives the settings that nobody chose the defaults of a new store, converts the rights of users, and raises the
   active version to that of the running release. From then on, the earlier release cannot run the cluster.
3. It migrates the metadata rows, at the rate that the argument `rows_per_second` sets.

If an operator replaced the binaries manually, no upgrade was recorded. The job then records one, so that it can be
rolled back. After a failure or cancellation the cluster keeps serving, and a new finalize job resumes the work.
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace

from dwd.api.plugins.registry import CATALOGUE
from dwd.base import gates
from dwd.base.errors import Conflict, DwError, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, job_name
from dwd.base.json_form import from_json, to_json
from dwd.base.migrations import Description, checksum_changed_error
from dwd.base.numbers import parse_number
from dwd.base.releases import THIS, series_for_active_version
from dwd.base.units import counted, format_duration
from dwd.features.upgrade.abort import REASON_CHARACTERS_MAX, require_held_by
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.arguments import bad_arguments_error
from dwd.features.upgrade.core.stored_defaults import FORMER_DEFAULTS, find_stored_defaults
from dwd.features.upgrade.core.values import (
    FINALIZE,
    ROLL,
    Method,
    Phase,
    Upgrade,
    UpgradeSpec,
)
from dwd.features.upgrade.migrations.engine import (
    ROWS_PER_SECOND,
    MigrationEngine,
    estimate_migration_seconds,
)
from dwd.features.upgrade.migrations.status import MigrationStatus, State
from dwd.features.upgrade.user_rights import UserRights
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.core.control.settings.commands import ChangeSettings, GetSettingsHistory, SettingEdit, SettingsHistory
from dwd.meta.core.fencing import FENCED
from dwd.meta.core.migrations import commands
from dwd.meta.jobs.kinds import JobPlan, RunningJob

REHEARSE, RAISE, WALK = "rehearse on copies", "raise the active version", "migrate rows"
NO_CANARY = "no canary, because the nodes were switched manually"
PACE = "rows_per_second"
PACES = range(10, 1_000_001)


@frozen
class Details:
    version: int
    number: int
    """The sequence number of the upgrade that is in progress, or 0 if there is none."""


class FinalizeKind:
    name = FINALIZE

    def __init__(
        self,
        context: UpgradeContext,
        engine: MigrationEngine,
        convert_records: Callable[[], Awaitable[None]],
        rights: UserRights,
    ) -> None:
        self._context, self._store, self._engine = context, context.store, engine
        self._convert_records, self._rights = convert_records, rights

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        """Checks that the cluster can be finalized, and lists the migrations and whether they prevent a rollback."""
        pace, target = _parse_rows_per_second(arguments), self._engine.newest
        upgrade = await self._read_open_upgrade()
        if running_job := next((row for row in self._context.meta.view.live_jobs() if row.kind == FINALIZE), None):
            raise _make_finalizing_error(running_job.job)
        active = await self._require_ready()
        lowest = min(ledger.version for ledger in (await self._engine.read_migration_histories()).values())
        pending = await self._list_unfinished_migrations()
        if upgrade is None and lowest == target and not pending:
            message = f"the cluster is already finalized at release {series_for_active_version(target).name}"
            raise Conflict("upgrade.nothing_to_finalize", message, hint="see `dwctl upgrade history`")
        migrations = [migration.description for migration in pending]
        rows = sum(migration.rows_left for migration in pending)
        irreversible = [f"{migration}: {migration.irreversible}" for migration in migrations if migration.irreversible]
        if series_for_active_version(active).name not in {
            series_for_active_version(target).name,
            series_for_active_version(target).follows,
        }:
            irreversible.append(f"the upgrade from {series_for_active_version(active).name} skips a series")
        defaults = find_stored_defaults(*await self._read_settings())
        may_lack_supervisor = upgrade is None and self._context.method is Method.SLOTS
        condition = ", but only if the nodes run under `dwd slot run`" if may_lack_supervisor else ""
        return JobPlan(
            steps=(RAISE, WALK) if force or not rows else (REHEARSE, RAISE, WALK),
            lines=(
                f"raise the active version to {target} (release {series_for_active_version(target).name})",
                *map(_describe_migration, migrations),
                *map(_describe_new_default, defaults.by_finalization),
                *(await self._rights.describe() if active < gates.OWNER_GRANTS <= target else ()),
                "daemons of earlier releases can no longer start or join after this",
                *(() if irreversible else (f"a rollback is still possible after this{condition}",)),
            ),
            warnings=(
                *(f"no rollback is possible after this: {reason}" for reason in irreversible),
                *map(_describe_kept_value, defaults.of_unknown_origin),
                *(("forced: the migrations are not tested on copies first",) if force and rows else ()),
            ),
            estimates=(
                f"{counted(rows, 'row', commas=True)}, about {format_duration(estimate_migration_seconds(rows, pace))}",
            )
            if rows
            else (),
            total=rows,
            unit="rows" if rows else "",
            details=to_json(Details(version=target, number=upgrade.number if upgrade else 0)),
        )

    async def run(self, job: RunningJob) -> None:
        """Runs the current step: the dry run, raising the active version, or migrating the rows."""
        details, pace = from_json(Details, job.plan.details), _parse_rows_per_second(job.arguments)
        if details.version != self._engine.newest:
            raise Conflict(
                "job.plan_changed",
                "a node has changed its release since the plan was created",
                hint="run the command again to review the new plan",
            )
        if job.step_name == REHEARSE:
            if faults := (await self._engine.dry_run(job, rows_per_second=pace)).faults:
                hint = "the dry run changed nothing; run `dwctl upgrade migrations --dry-run` to list all problems"
                raise SafetyRefused("migration.rehearsal_failed", faults[0], hint=hint)
            return
        active, job_row = await self._require_ready(), await self._context.live_job(job.id)
        by = job_row.asked_by if job_row else ""
        await self._claim_upgrade(job, details.number)
        if not details.number and active < details.version:
            await self._record_manual_upgrade(job, series_for_active_version(active).name, by)
        try:
            if job.step_name == RAISE:
                await self._remove_stored_defaults(job)
                await self._convert_records()
                if active < gates.OWNER_GRANTS <= details.version:
                    await self._rights.convert()
                await self._engine.activate(job, by=by)
            else:
                await self._engine.migrate_rows(job, by=by, rows_per_second=pace)
        except DwError as error:
            if not error.retryable and error.code != FENCED:
                await self._set_phase(job, Phase.FINALIZING, error.message)
            raise

    async def verify(self, job: RunningJob) -> None:
        """Marks the upgrade as finalized. Raises Conflict if a migration is unfinished."""
        if unfinished := await self._list_unfinished_migrations():
            message = f"{unfinished[0].description} has not finished in every group"
            raise Conflict(commands.UNFINISHED, message, hint="run `dwctl upgrade finalize` to continue")
        await self._set_phase(job, Phase.FINALIZED)
        version = self._engine.newest
        job.conclude(
            f"the cluster is finalized at release {series_for_active_version(version).name} (active version {version})"
        )

    async def cancelled(self, job: RunningJob) -> None:
        """Records in the upgrade that this job was canceled. The phase remains FINALIZING."""
        await self._set_phase(job, Phase.FINALIZING, f"job {job_name(job.id)} was cancelled")

    async def _read_settings(self) -> tuple[Topology, SettingsHistory]:
        """Returns the stored values and their history. The values are never older than the history."""
        meta, deadline = self._context.meta, self._context.deadline()
        history = await meta.read(GetSettingsHistory(), deadline=deadline)
        return await meta.read(GetTopology(), deadline=deadline), history

    async def _remove_stored_defaults(self, job: RunningJob) -> None:
        stored, history = await self._read_settings()
        if names := find_stored_defaults(stored, history).by_finalization:
            edits = tuple(SettingEdit(key=name, value="") for name in names)
            reason = "the default of a new store"
            await job.control(ChangeSettings(edits=edits, by=FINALIZE, reason=reason, expected=history.version))

    async def _read_open_upgrade(self) -> Upgrade | None:
        upgrade = await self._store.newest()
        if upgrade is None or not upgrade.is_open:
            return None
        _require_upgraded(upgrade)
        return upgrade

    async def _require_ready(self) -> int:
        """Returns the active version. If it has yet to be raised, first checks that every node is ready for that."""
        active = (await self._engine.ledger(CONTROL_GROUP)).version
        if active < self._engine.newest:
            await self._engine.require_ready()
        return active

    async def _list_unfinished_migrations(self) -> list[MigrationStatus]:
        statuses = [status for status in await self._engine.survey() if status.state is not State.APPLIED]
        if changed := next((status for status in statuses if status.state is State.CHANGED), None):
            raise checksum_changed_error(str(changed.description), "the migration history of a group")
        return statuses

    async def _claim_upgrade(self, job: RunningJob, number: int) -> None:
        """Assigns the upgrade to this job, which prevents a rollback until the job ends."""
        rolls = [row.job for row in self._context.meta.view.live_jobs() if row.kind == ROLL]
        if rolls and not number and job.step_name == RAISE:
            message = f"job {job_name(rolls[0])} is about to start an upgrade"
            raise Conflict("upgrade.under_way", message, hint="see `dwctl upgrade status`")
        upgrade = await self._read_open_upgrade()
        if upgrade is not None and upgrade.job == job.id:
            return
        if (upgrade.number if upgrade else 0) != number:
            raise Conflict(
                "job.plan_changed",
                "the state of the upgrade has changed since the plan was created",
                hint="run the command again to review the new plan",
            )
        if upgrade is None:
            return
        if upgrade.phase is Phase.FINALIZING and await self._context.live_job(upgrade.job):
            raise _make_finalizing_error(upgrade.job)

        def change(old: Upgrade) -> Upgrade:
            _require_upgraded(old)
            require_held_by(old, upgrade.job)
            return replace(old, phase=Phase.FINALIZING, job=job.id, reason="")

        await self._store.change(number, change, fence=job.fence)

    async def _record_manual_upgrade(self, job: RunningJob, series: str, by: str) -> None:
        """Records an upgrade for which an operator replaced the binaries manually.

        `series` is the major and minor version that ran before. Call this before the active version rises.
        """
        order = UpgradeSpec(target=str(THIS), method=self._context.method)
        source = await self._context.find_rollback_release(series, order.method)
        upgrade = Upgrade(number=0, order=order, source=source, phase=Phase.FINALIZING, by=by, soaked=NO_CANARY)
        await self._store.open(job, upgrade)

    async def _set_phase(self, job: RunningJob, phase: Phase, reason: str = "") -> None:
        """Sets the upgrade's phase, but only while this job is the one finalizing the upgrade."""

        def change(old: Upgrade) -> Upgrade:
            held = old.job == job.id and old.phase is Phase.FINALIZING
            return replace(old, phase=phase, reason=reason[:REASON_CHARACTERS_MAX]) if held else old

        if (upgrade := await self._store.newest()) is not None:
            await self._store.change(upgrade.number, change, fence=job.fence)


def _parse_rows_per_second(arguments: Mapping[str, str]) -> int:
    pace = parse_number(arguments.get(PACE, str(ROWS_PER_SECOND)))
    if set(arguments) - {PACE} or pace is None or pace not in PACES:
        raise bad_arguments_error(f"finalization accepts only a valid {PACE}", f"specify {PACES[0]} to {PACES[-1]}")
    return pace


def _describe_migration(migration: Description) -> str:
    return f"{migration}: {migration.kind.value}, applies to {', '.join(migration.scopes)}"


def _describe_new_default(name: str) -> str:
    setting = CATALOGUE[name]
    return f"change {name} from {FORMER_DEFAULTS[name]} to {setting.kind.show(setting.default)}, as in a new store"


def _describe_kept_value(name: str) -> str:
    return f"{name} stays {FORMER_DEFAULTS[name]}; unless you chose that, run `dwctl settings unset {name}`"


def _require_upgraded(upgrade: Upgrade) -> None:
    if upgrade.phase not in {Phase.UPGRADED, Phase.FINALIZING}:
        message = (
            f"the upgrade to {upgrade.order.target} is not complete on every node: its phase is {upgrade.phase.value!r}"
        )
        raise Conflict("upgrade.not_upgraded", message, hint="see `dwctl upgrade status`")


def _make_finalizing_error(job: int) -> Conflict:
    return Conflict(
        "upgrade.finalizing", "the upgrade is being finalized", hint=f"see `dwctl job watch {job_name(job)}`"
    )
