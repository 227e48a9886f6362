"""Implements the admin service "Upgrades" on top of `dwd.features.upgrade.service`.

Upgrades are recorded in the control Raft group. Their status matters most during an outage. If that group has no
leader, the status is therefore read from the local replica and marked as stale.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import grpc

from dwd.api.admin.events.reader import LEADER_SECONDS
from dwd.api.admin.job_access import require_job_permission
from dwd.api.admin.rpc.jobs import job_info
from dwd.api.admin.rpc.status import cluster_status
from dwd.base.errors import Busy, DeadlineExceeded, NotFound, Unavailable
from dwd.base.ids import CONTROL_GROUP, JobId, job_name
from dwd.base.releases import Release, series_for_active_version
from dwd.base.units import natural_sort_key
from dwd.base.version import VERSION
from dwd.features.context import FeatureContext
from dwd.features.upgrade.core.arguments import parse_spec
from dwd.features.upgrade.core.preflight import list_blocking_checks
from dwd.features.upgrade.core.status import Waits, describe_rollback, find_upgrade_job
from dwd.features.upgrade.core.status import upgrade_status as status_of
from dwd.features.upgrade.core.values import FINALIZE, ROLL, NodeUpgrade, Phase, Upgrade
from dwd.features.upgrade.migrations.engine import MigrationEngine
from dwd.features.upgrade.migrations.status import MigrationStatus
from dwd.features.upgrade.rollback import UNCHECKED, describe_rollback_obstacle
from dwd.features.upgrade.store import UpgradeStore
from dwd.features.upgrade.wiring import upgrade_service
from dwd.meta.core.migrations.catalogue import MIGRATIONS
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import jobs_pb2, upgrades_pb2_grpc
from dwd.pb.admin.v1 import upgrades_pb2 as pb

Context = grpc.aio.ServicerContext[Any, Any]


class UpgradesServicer(upgrades_pb2_grpc.UpgradesServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._service = context, upgrade_service(context)

    async def CheckUpgrade(self, request: pb.CheckUpgradeRequest, context: Context) -> pb.CheckUpgradeReply:
        require_job_permission(self._context.role_of(peer_of(context)), ROLL)
        spec = parse_spec(request.arguments, method=self._service.method)
        findings = await self._service.findings(spec)
        blocking, reply = list_blocking_checks(findings, spec.waived), pb.CheckUpgradeReply()
        for finding in findings:
            state = "passed" if finding.passed else "blocks" if finding in blocking else "waived"
            reply.checks.add(
                check=finding.check, state=state, found=finding.text, hint=finding.hint, waivable=finding.waivable
            )
        return reply

    async def ShowUpgrade(self, request: pb.ShowUpgradeRequest, context: Context) -> pb.UpgradeStatus:
        return await read_upgrade_status(self._context, request.number)

    async def ListUpgrades(self, request: pb.ListUpgradesRequest, context: Context) -> pb.ListUpgradesReply:
        upgrades, _ = await read_upgrade_history(self._context)
        return pb.ListUpgradesReply(upgrades=map(upgrade_info, reversed(upgrades)))

    async def PauseUpgrade(self, request: pb.PauseUpgradeRequest, context: Context) -> jobs_pb2.JobInfo:
        await self._require_role(context)
        return job_info(self._context, await self._service.pause())

    async def ResumeUpgrade(self, request: pb.ResumeUpgradeRequest, context: Context) -> jobs_pb2.JobInfo:
        await self._require_role(context)
        return job_info(self._context, await self._service.resume(by=str(peer_of(context))))

    async def ListMigrations(self, request: pb.ListMigrationsRequest, context: Context) -> pb.ListMigrationsReply:
        return await list_migrations(self._service.migrations, self._context.meta.version(CONTROL_GROUP))

    async def RehearseMigrations(
        self, request: pb.RehearseMigrationsRequest, context: Context
    ) -> pb.MigrationRehearsal:
        """Dry-runs the pending migrations on a copy of each Raft group."""
        return await run_migration_dry_run(self._service.migrations)

    async def _require_role(self, context: Context) -> None:
        """Requires the caller to have the role needed to start the upgrade's current job.

        Otherwise a caller who may not finalize could do so by resuming the upgrade.
        """
        if (row := await self._service.find_live_job()) is not None:
            kind = row.kind
        else:
            kind = FINALIZE if (await self._service.store.require_newest()).phase is Phase.FINALIZING else ROLL
        require_job_permission(self._context.role_of(peer_of(context)), kind)


async def list_migrations(engine: MigrationEngine, active: int) -> pb.ListMigrationsReply:
    """Lists all migrations and their states. `active` is the cluster's active version."""
    migrations = map(_encode_migration_status, await engine.survey())
    return pb.ListMigrationsReply(release=VERSION, active_version=active, migrations=migrations)


async def run_migration_dry_run(engine: MigrationEngine) -> pb.MigrationRehearsal:
    rehearsal = await engine.dry_run()
    return pb.MigrationRehearsal(
        groups=rehearsal.groups,
        rows=rehearsal.rows,
        seconds=rehearsal.seconds,
        estimated_seconds=rehearsal.estimated_seconds,
        faults=rehearsal.faults,
    )


def _encode_migration_status(status: MigrationStatus) -> pb.MigrationInfo:
    migration = status.description
    return pb.MigrationInfo(
        number=migration.number,
        name=migration.name,
        kind=migration.kind,
        scopes=migration.scopes,
        version=migration.version,
        checksum=migration.checksum,
        irreversible=migration.irreversible,
        state=status.state,
        groups=status.groups,
        groups_done=status.groups_done,
        rows_done=status.rows_walked,
        rows_left=status.rows_left,
        by=status.by,
        started_unix_ms=status.started_unix_ms,
        seconds=status.duration_ms / 1000,
    )


async def read_upgrade_status(context: FeatureContext, number: int) -> pb.UpgradeStatus:
    """Returns the status of upgrade `number`, or of the newest if it is 0. Raises NotFound.

    The summary always describes the current cluster, whichever upgrade is shown.
    """
    store, view = UpgradeStore(context.meta, context.clock), context.meta.view
    nodes = sorted((await cluster_status(context)).nodes, key=lambda node: natural_sort_key(node.name))
    upgrades, stale = await read_upgrade_history(context)
    newest = upgrades[-1] if upgrades else None
    shown = next((upgrade for upgrade in upgrades if upgrade.number == number), None) if number else newest
    if number and shown is None:
        raise NotFound("upgrade.not_found", f"upgrade {number} not found", hint="see `dwctl upgrade history`")
    job, active = find_upgrade_job(view.live_jobs()), context.meta.version(CONTROL_GROUP)
    finalized = series_for_active_version(active)
    status = status_of(newest, job, {Release.parse(node.version) for node in nodes if node.version}, finalized)
    reply = pb.UpgradeStatus(
        summary=status.summary,
        needs_operator=status.waits is Waits.OPERATOR,
        next=status.next,
        finalized=finalized.name,
        job=job_info(context, job) if job else None,
        nodes=[
            pb.UpgradeNode(name=node.name, zone=node.zone, state=node.state, release=node.version) for node in nodes
        ],
        stale=stale,
    )
    if shown is not None:
        read_cached = partial(store.read_cached_node_upgrades, view, shown.number)
        node_upgrades = (
            read_cached()
            if stale
            else (await _read_fresh_or_cached(store.list_node_upgrades(shown.number), read_cached))[0]
        )
        reply.upgrade.CopyFrom(upgrade_info(shown))
        if shown is newest:
            reply.way_back = describe_rollback(shown, active, [migration.description for migration in MIGRATIONS])
        if reply.way_back.startswith("open"):
            reply.way_back = UNCHECKED if stale else await describe_rollback_obstacle(context.jobs) or reply.way_back
        reply.passages.extend(map(_encode_node_upgrade, node_upgrades))
    return reply


async def read_upgrade_history(context: FeatureContext) -> tuple[list[Upgrade], bool]:
    """Returns the upgrades, the oldest first, and whether they may be stale."""
    store = UpgradeStore(context.meta, context.clock)
    return await _read_fresh_or_cached(store.history(), partial(store.read_cached_history, context.meta.view))


def upgrade_info(upgrade: Upgrade) -> pb.UpgradeInfo:
    return pb.UpgradeInfo(
        number=upgrade.number,
        source=upgrade.source,
        target=upgrade.order.target,
        phase=upgrade.phase,
        method=upgrade.order.method,
        canary=upgrade.canary,
        soaked=upgrade.soaked,
        reason=upgrade.reason,
        waived=upgrade.order.waived,
        job=job_name(JobId(upgrade.job)) if upgrade.job else "",
        by=upgrade.by,
        started_unix_ms=upgrade.started_unix_ms,
        phase_unix_ms=upgrade.phase_unix_ms,
        finalize_unix_ms=upgrade.finalize_unix_ms or 0,
    )


def _encode_node_upgrade(node_upgrade: NodeUpgrade) -> pb.UpgradePassage:
    return pb.UpgradePassage(
        node_name=node_upgrade.node,
        release=node_upgrade.release,
        back=node_upgrade.back,
        stage=node_upgrade.stage,
        began_unix_ms=node_upgrade.began_unix_ms,
        seconds={stage: took / 1000 for stage, took in node_upgrade.took_ms.items()},
        reason=node_upgrade.reason,
    )


async def _read_fresh_or_cached[A](fresh: Awaitable[A], known: Callable[[], A]) -> tuple[A, bool]:
    try:
        async with asyncio.timeout(LEADER_SECONDS):
            return await fresh, False
    except TimeoutError, Unavailable, DeadlineExceeded, Busy:
        return known(), True
