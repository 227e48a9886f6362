"""Implements the admin service "Upgrades" on top of `dwd.features.upgrade.service`."""

from __future__ import annotations

from typing import Any

import grpc

from dwd.api.admin.job_access import require_job
from dwd.api.admin.rpc.jobs import job_info
from dwd.base.ids import CONTROL_GROUP
from dwd.features.context import FeatureContext
from dwd.features.upgrade.api.migrations import list_migrations, rehearse
from dwd.features.upgrade.api.status import history, upgrade_info, upgrade_status
from dwd.features.upgrade.core.arguments import parse_spec
from dwd.features.upgrade.core.preflight import blockers
from dwd.features.upgrade.core.values import FINALIZE, ROLL, Phase
from dwd.features.upgrade.wiring import upgrade_service
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import jobs_pb2, upgrades_pb2_grpc
from dwd.pb.admin.v1 import upgrades_pb2 as pb

Context = grpc.aio.ServicerContext[Any, Any]


class UpgradesServicer(upgrades_pb2_grpc.UpgradesServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._service = context, upgrade_service(context)

    async def CheckUpgrade(self, request: pb.CheckUpgradeRequest, context: Context) -> pb.CheckUpgradeReply:
        require_job(self._context.role_of(peer_of(context)), ROLL)
        spec = parse_spec(request.arguments, method=self._service.method)
        findings = await self._service.findings(spec)
        blocking, reply = blockers(findings, spec.waived), pb.CheckUpgradeReply()
        for one in findings:
            state = "passed" if one.passed else "blocks" if one in blocking else "waived"
            reply.checks.add(check=one.check, state=state, found=one.text, hint=one.hint, waivable=one.waivable)
        return reply

    async def ShowUpgrade(self, request: pb.ShowUpgradeRequest, context: Context) -> pb.UpgradeStatus:
        return await upgrade_status(self._context, request.number)

    async def ListUpgrades(self, request: pb.ListUpgradesRequest, context: Context) -> pb.ListUpgradesReply:
        every, _ = await history(self._context)
        return pb.ListUpgradesReply(upgrades=map(upgrade_info, reversed(every)))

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
        return await rehearse(self._service.migrations)

    async def _require_role(self, context: Context) -> None:
        """Resuming may start a job, and must not be a way around who may finalise."""
        if (row := await self._service.job()) is not None:
            kind = row.kind
        else:
            kind = FINALIZE if (await self._service.store.require_newest()).phase is Phase.FINALIZING else ROLL
        require_job(self._context.role_of(peer_of(context)), kind)
