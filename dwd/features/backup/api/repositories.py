"""The Repositories gRPC service, which calls `dwd.features.backup.maintenance`."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import grpc
import structlog

from dwd.api.admin.reservations import check_against_jobs
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.ids import job_name, stamp_ms
from dwd.base.units import DAY_MS
from dwd.features.backup.capture.policies import require_policy
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Run, gaps, repos, runs
from dwd.features.backup.catalogue.lookup import (
    advise_on_repo,
    check_remote_class,
    offer_earlier_repo,
    open_named_repo,
    require_repo,
)
from dwd.features.backup.catalogue.reservations import require_free_location, reserve_repo
from dwd.features.backup.context import dr_context
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.maintenance import registry
from dwd.features.backup.maintenance.kept_versions import ASK_SECONDS, describe_repository_versions
from dwd.features.backup.maintenance.legal_holds import read_legal_hold, set_legal_hold
from dwd.features.backup.maintenance.status import (
    MaintenanceStatus,
    is_less_frequent,
    read_maintenance_status,
    schedule_maintenance,
)
from dwd.features.backup.repository.chain import read_chain
from dwd.features.backup.repository.core.values import Manifest, Window
from dwd.features.backup.repository.identities import parse_identity
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.targets.s3 import S3Target
from dwd.features.context import FeatureContext
from dwd.meta.core.control.rows import NodeRow
from dwd.net.rpc.calls import call
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import repositories_pb2 as pb
from dwd.pb.admin.v1 import repositories_pb2_grpc
from dwd.runtime.concurrency import for_each_concurrent

Context = grpc.aio.ServicerContext[Any, Any]
PROBE_SECONDS = 15.0
LISTED_MAX = 5_000
_log = structlog.get_logger("dwd.admin")


class RepositoriesServicer(repositories_pb2_grpc.RepositoriesServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._dr = context, dr_context(context)

    async def AddRepository(self, request: pb.AddRepositoryRequest, context: Context) -> pb.RepositoryInfo:
        spec = registry.RepoSpec(
            name=request.name,
            location=request.location,
            by=str(peer_of(context)),
            recipients=tuple(request.recipients),
            escrows=tuple(request.escrows),
            lock_days=request.lock_days,
            identity=parse_identity(request.identity) if request.identity else None,
            take_over=request.take_over,
            remote_class=request.remote_class,
        )
        if spec.identity is None:
            await require_free_location(self._context, spec.name, spec.location)
        else:  # mirrors are no reason to refuse an existing repository, because they leave it alone once it is attached
            await check_against_jobs(self._context, reserve_repo(spec.name, spec.location), spec.location)
        if spec.remote_class:
            await check_remote_class(self._dr, spec.location, spec.remote_class)
        repository = await registry.add_repo(self._dr, spec, self._probe)
        _log.info("repository added", repo=spec.name, location=spec.location, taken_over=spec.take_over, by=spec.by)
        return await self._describe_repository(spec.name, repository)

    async def ListRepositories(self, request: pb.ListRepositoriesRequest, context: Context) -> pb.ListRepositoriesReply:
        repositories = [await self._describe_repository(record.name) async for record in repos(self._dr).each()]
        return pb.ListRepositoriesReply(repositories=repositories)

    async def ShowRepository(self, request: pb.ShowRepositoryRequest, context: Context) -> pb.RepositoryInfo:
        try:
            async with offer_earlier_repo(self._dr, request.name):
                repository = await open_named_repo(self._dr, request.name)
        except DwError as error:
            info = await self._describe_repository(request.name)
            info.alarms.append(f"cannot open {request.name}: {error.message}")
            return info
        return await self._describe_repository(request.name, repository)

    async def RemoveRepository(self, request: pb.RemoveRepositoryRequest, context: Context) -> pb.RemoveRepositoryReply:
        await registry.remove_repo(self._dr, request.name)
        _log.info("repository removed", repo=request.name, by=str(peer_of(context)))
        return pb.RemoveRepositoryReply()

    async def ChangeRecipients(self, request: pb.ChangeRecipientsRequest, context: Context) -> pb.RepositoryInfo:
        repository = await open_named_repo(self._dr, request.name, writable=True)
        for recipient in (*request.add, *request.add_escrows):
            await repository.add_recipient(recipient, escrow=recipient in request.add_escrows)
            if days := repository.config.lock_days:  # only this file lets the recipient open the locked backups
                await repository.target.retain(repository.config.path, self._dr.clock.unix_ms() + days * DAY_MS)
            _log.info("recipient added", repo=request.name, recipient=recipient, by=str(peer_of(context)))
        for recipient in request.remove:
            await repository.remove_recipient(recipient)
            _log.info("recipient removed", repo=request.name, recipient=recipient, by=str(peer_of(context)))
        if request.add or request.add_escrows or request.remove:
            await repo_lock.note_config(self._dr, request.name, repository.config.generation)
        return await self._describe_repository(request.name, repository)

    async def ScheduleUpkeep(self, request: pb.ScheduleUpkeepRequest, context: Context) -> pb.RepositoryInfo:
        zone, by = request.zone, str(peer_of(context))
        await schedule_maintenance(self._dr, request.name, request.work, request.cron, zone=zone, by=by)
        return await self._describe_repository(request.name)

    async def is_less_frequent(self, request: pb.ScheduleUpkeepRequest) -> bool:
        """Returns whether the request stops a task of a repository in use, or makes it rarer."""
        wanted = Timetable(cron=request.cron, zone=request.zone or "UTC")
        return await is_less_frequent(self._dr, request.name, request.work, wanted)

    async def UnlockRepository(self, request: pb.UnlockRepositoryRequest, context: Context) -> pb.UnlockRepositoryReply:
        target = (await open_named_repo(self._dr, request.name)).target
        removed, kept = await target.remove_stale_locks() if isinstance(target, S3Target) else (0, 0)
        _log.info("repository unlocked", repo=request.name, removed=removed, by=str(peer_of(context)))
        return pb.UnlockRepositoryReply(removed=removed, kept=kept)

    async def ListBackups(self, request: pb.ListBackupsRequest, context: Context) -> pb.ListBackupsReply:
        async with offer_earlier_repo(self._dr, request.name):
            return await self._list_backups(request)

    async def _list_backups(self, request: pb.ListBackupsRequest) -> pb.ListBackupsReply:
        repository = await open_named_repo(self._dr, request.name)
        runs_by_backup = {record.value.backup: record.value async for record in runs(self._dr, request.name).each()}
        reader, reply = Reader(repository), pb.ListBackupsReply()
        if request.backup:
            manifests = [await reader.manifest(request.backup)]
        else:
            chain = await read_chain(repository, stubs=False, newest=max(runs_by_backup, default=0))
            manifests = [manifest for manifest in chain.manifests if request.policy in {"", manifest.policy}][
                -LISTED_MAX:
            ]
            if request.policy and not (manifests or chain.damage):
                await require_policy(self._dr, request.policy)
            reply.damage.extend(error.message for error in chain.damage[:LISTED_MAX])
            if chain.damage or repository.config.lock_days:
                reply.damage.extend(filter(None, [await advise_on_repo(self._dr, request.name)]))
            await self._add_windows_and_gaps(reply, request, await reader.list_restore_windows(request.policy))
        for manifest in manifests:
            reply.backups.append(
                _describe_backup(
                    manifest, runs_by_backup.get(manifest.number), await read_legal_hold(repository, manifest)
                )
            )
        return reply

    async def HoldBackup(self, request: pb.HoldBackupRequest, context: Context) -> pb.HoldBackupReply:
        reason, by = None if request.release else request.reason, str(peer_of(context))
        job = await set_legal_hold(self._dr, request.name, request.backup, reason)
        _log.info("legal hold changed", repo=request.name, backup=request.backup, held=not request.release, by=by)
        return pb.HoldBackupReply(job=job_name(job) if job else "")

    async def ProbeDirectory(self, request: pb.ProbeDirectoryRequest, context: Context) -> pb.ProbeDirectoryReply:
        await registry.check_directory(self._dr, request.location, request.file)
        return pb.ProbeDirectoryReply()

    async def _probe(self, location: str, file: str) -> None:
        """Checks that the other nodes can access the directory.

        Nodes that are down are skipped, so that they cannot block a backup or restore.
        """
        context, request = self._context, pb.ProbeDirectoryRequest(location=location, file=file)

        async def probe_node(row: NodeRow) -> None:
            try:
                stub = repositories_pb2_grpc.RepositoriesStub(context.channels.to(row.node))
                await call(stub.ProbeDirectory, request, seconds=PROBE_SECONDS, mutation=False)
            except DwError as error:
                if not error.retryable:
                    raise InvalidArgument(error.code, f"on {row.name}: {error.message}", hint=error.hint) from error
                _log.warning(
                    "could not check whether a node can access a repository",
                    peer=row.name,
                    location=location,
                    hint="see `dwctl node list`",
                )

        await for_each_concurrent(
            [row for row in context.meta.view.topology().nodes if row.node != context.node], probe_node, at_once=16
        )

    async def _add_windows_and_gaps(
        self, reply: pb.ListBackupsReply, request: pb.ListBackupsRequest, windows: Sequence[Window]
    ) -> None:
        for window in [span for span in windows if span.first < span.last][-LISTED_MAX:]:
            reply.windows.add(
                policy=window.policy, from_unix_ms=stamp_ms(window.first), to_unix_ms=stamp_ms(window.last)
            )
        async for record in gaps(self._dr, request.name).each(request.policy and f"{request.policy}/"):
            gap = record.value
            end = min(
                (stamp_ms(span.first) for span in windows if span.policy == gap.policy and span.first > gap.since),
                default=0,
            )
            reply.gaps.add(policy=gap.policy, from_unix_ms=stamp_ms(gap.since), to_unix_ms=end, reason=gap.reason)
        del reply.gaps[:-LISTED_MAX]

    async def _describe_repository(self, name: str, opened: Repository | None = None) -> pb.RepositoryInfo:
        record = await require_repo(self._dr, name)
        repo, works = record.value, await read_maintenance_status(self._dr, record)
        info = pb.RepositoryInfo(
            name=name,
            location=repo.location,
            read_only=repo.read_only,
            added_unix_ms=repo.added_unix_ms,
            added_by=repo.added_by,
            upkeep=map(_describe_maintenance, works),
            alarms=[status.alarm for status in works if status.alarm],
        )
        if opened is not None:
            config = opened.config
            info.fingerprint, info.owner, info.lock_days = opened.fingerprint, config.owner, config.lock_days
            for entry in config.recipients:
                (info.escrows if entry.escrow else info.recipients).append(entry.recipient)
            if not repo.read_only and config.owner != self._context.cluster:
                info.alarms.append(f"cluster {config.owner} has taken over {name}")
            with suppress(DwError, TimeoutError):  # `dwctl doctor` asks again, and reports a failure
                async with asyncio.timeout(ASK_SECONDS):
                    if not repo.read_only and (warning := await describe_repository_versions(self._dr, repo.location)):
                        info.warnings.append(warning)
        return info


def _describe_maintenance(status: MaintenanceStatus) -> pb.UpkeepInfo:
    info = pb.UpkeepInfo(work=status.work, overdue=status.overdue)
    if schedule := status.schedule:
        info.schedule, info.next_unix_ms = f"{schedule.timetable.cron} {schedule.timetable.zone}", schedule.due_unix_ms
    if verdict := status.verdict:
        info.verdict, info.ended_unix_ms, info.summary = verdict.outcome, verdict.ended_unix_ms, verdict.summary
        info.findings.extend(verdict.findings)
    return info


def _describe_backup(manifest: Manifest, run: Run | None, held: str) -> pb.StoredBackup:
    info = pb.StoredBackup(
        backup=manifest.id,
        policy=manifest.policy,
        bucket=manifest.scope.bucket,
        prefix=manifest.scope.prefix,
        cut_unix_ms=stamp_ms(manifest.cut),
        versions=manifest.versions,
        object_bytes=manifest.object_bytes,
        merkle_root=manifest.merkle_root,
        content_root=manifest.content_root,
        legal_hold=held,
        locked_until_unix_ms=manifest.locked_until_unix_ms,
        gap=manifest.gap,
    )
    if run is not None and run.job:
        info.job, info.added_bytes = job_name(run.job), run.added_bytes
        info.took_ms = run.ended_unix_ms - run.started_unix_ms
    return info
