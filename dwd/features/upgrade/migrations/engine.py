"""Lists, dry-runs, applies and reverts the migrations of all Raft groups.

Invariants:
* Each migration is applied once and in order. Every group enforces this itself (`dwd.meta.core.migrations`).
* Each group has a data format version. The control group, which holds cluster-wide state, changes its version first,
  both in an upgrade and in a rollback. Features read that version to decide what they may use. The other groups follow.
* A rollback ends only when no replica and no Raft log holds data or commands of a later version.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, SafetyRefused, Unavailable, WrongShard
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, LogIndex
from dwd.base.limits import CALL_SECONDS
from dwd.base.migrations import checksum_changed_error
from dwd.features.upgrade.migrations.ports import LONG_SECONDS, MigratingMeta, MigratingNodes, NodeVersions
from dwd.features.upgrade.migrations.status import DryRun, MigrationStatus, applies_to_group, migration_status
from dwd.meta.core.command_versions import TOO_EARLY
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.core.migrations import commands
from dwd.meta.core.migrations.backfill import LOOKS_A_ROW
from dwd.meta.core.migrations.commands import VERSION_ACTIVE, CountRows, GetLedger, Ledger, MigrateRows
from dwd.meta.core.migrations.migration import Migration
from dwd.meta.core.migrations.steps import Stepper
from dwd.meta.core.versions import KNOWN, Versions
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.settings import VERSION_MAX
from dwd.meta.store.dry_run import DryRunResult
from dwd.runtime.concurrency import fan_out
from dwd.runtime.pacing import TokenBucket

LOOK_SECONDS = 0.5
SURVEYS_MAX = 5
ASKED_AT_ONCE = 32
ROWS_PER_SECOND = 30_000
"""The default migration rate.

Verification shares this limit: verifying a row costs a quarter as much as migrating one.
"""
BATCH_ROWS = 250
"""The initial number of rows per batch. A batch of this size costs about as much as three small writes.

A client's write to the same group is delayed by at most one batch.
"""
BATCH_ROWS_MAX = 1_000
"""The maximum number of rows per batch.

When commits are slow, batches grow to maintain the migration rate. Once they reach this size, the rate drops.
"""
OVERLOADED_SECONDS = 0.2
"""A commit that takes longer than this indicates an overloaded node, so batches shrink in favor of clients."""
BATCHES_PER_SECOND_MIN = 10

Walked = Callable[[int], Awaitable[None]]
"""A progress callback that receives the row count of each migrated batch.

It is also called with 0 before each proposal, and must check the job's lease.
"""


class MigrationEngine:
    """Runs migrations without keeping any state. Its coroutines raise whatever queries and proposals raise."""

    def __init__(self, *, meta: MigratingMeta, nodes: MigratingNodes, clock: Clock, known: Versions = KNOWN) -> None:
        self._meta, self._nodes, self._clock, self._known = meta, nodes, clock, known
        self.newest = known.newest

    async def read_migration_histories(self) -> dict[GroupId, Ledger]:
        """Returns the migration history of every group."""
        for _ in range(SURVEYS_MAX):
            with suppress(WrongShard):
                return {group: await self.ledger(group) for group in self._list_groups(await self._read_topology())}
        raise Unavailable("migration.shards_change", "a shard is being split or merged", hint="retry in a few seconds")

    async def survey(self) -> list[MigrationStatus]:
        """Returns the progress of each group migration that this binary knows."""
        ledgers = await self.read_migration_histories()
        return [
            migration_status(migration.description, ledgers, await self._count_rows_by_group(migration, ledgers))
            for migration in self._known.migrations
        ]

    async def dry_run(self, job: RunningJob | None = None, *, rows_per_second: int = ROWS_PER_SECOND) -> DryRun:
        """Dry-runs the pending migrations on a copy of each group, on a follower if possible."""
        ledgers, groups = await self.read_migration_histories(), set[GroupId]()
        for migration in self._known.migrations:
            groups.update(
                group for group, size in (await self._count_rows_by_group(migration, ledgers)).items() if size
            )
        versions = await self._query_versions(await self._read_topology()) if groups else {}
        outcomes = dict[GroupId, DryRunResult]()
        for group in sorted(groups):
            if job is not None:
                await job.report()
            outcomes[group] = await self._dry_run_group(group, versions)
        rows, seconds = (
            sum(outcome.rows for outcome in outcomes.values()),
            sum(outcome.seconds for outcome in outcomes.values()),
        )
        return DryRun(
            groups=len(groups),
            rows=rows,
            seconds=seconds,
            estimated_seconds=max(seconds, estimate_migration_seconds(rows, rows_per_second)),
            faults=tuple(f"in group {group}, {outcome.fault}" for group, outcome in outcomes.items() if outcome.fault),
        )

    async def require_ready(self) -> None:
        """Raises unless every node runs a binary with the same migrations as this one, and no setting blocks them."""
        topology = await self._read_topology()
        if (limit := VERSION_MAX.effective_value(topology)) is not None and limit < self.newest:
            message = f"setting {VERSION_MAX.name} pins the cluster at version {limit}"
            raise SafetyRefused("migration.held_back", message, hint=f"run `dwctl settings unset {VERSION_MAX.name}`")
        replies = await self._query_versions(topology)
        behind = [
            row.name
            for row, reply in replies.items()
            if row.version_newest < self.newest or _lacks_version(reply, self.newest)
        ]
        if behind:
            message = f"version {self.newest} is not supported by {', '.join(behind)}"
            hint = (
                "upgrade every node with `dwctl upgrade start`, or with `dwctl upgrade resume` if an upgrade is "
                "in progress"
            )
            raise SafetyRefused("migration.nodes_behind", message, hint=hint)
        for row, reply in replies.items():
            if isinstance(reply, DwError):
                hint = "start the node, or remove it from the cluster"
                raise Unavailable(
                    "migration.node_silent", f"{row.name} did not report its version", hint=hint
                ) from reply
            for version, checksum in reply.checksums.items():  # an upgrade that skips a series passes several
                if version <= self.newest and checksum != self._known.checksum(version):
                    raise checksum_changed_error(f"a migration of version {version}", f"the binary of {row.name}")

    async def way_back(self, version: int) -> tuple[str, ...]:
        """Describes a rollback to `version`. Raises SafetyRefused if a migration is irreversible."""
        ledgers = (await self.read_migration_histories()).values()
        highest = max(ledger.version for ledger in ledgers)
        begun = [step.description for step in self._known.migrations if any(g.row(step.number) for g in ledgers)]
        begun = [step for step in begun if version < step.version <= highest]
        if irreversible := [f"{step} cannot be reverted: {step.irreversible}" for step in begun if step.irreversible]:
            hint = "stay on this release, or restore a backup from before the upgrade into a new cluster"
            raise SafetyRefused(commands.IRREVERSIBLE, "; ".join(irreversible), hint=hint)
        return (
            f"lower the active version to {version}; data that only later versions store is lost",
            *(f"revert {step}" for step in reversed(begun)),
            "truncate the Raft logs of all groups, which requires every node to be up",
        )

    async def activate(self, job: RunningJob, *, by: str) -> None:
        """Raises every group to the newest version. `migrate_rows` migrates the rows afterwards."""
        walker = Walker(self._meta, self._clock, self._known, job, rows_per_second=ROWS_PER_SECOND, by=by)
        await self._migrate_groups(job, walker, self.newest, lambda _: job.report(), version_only=True)

    async def migrate_rows(self, job: RunningJob, *, by: str, rows_per_second: int) -> None:
        """Migrates and verifies the rows of every group, and reports the row count as the job's progress."""
        statuses = [status for status in await self.survey() if status.description.version == self.newest]
        done = sum(status.rows_walked for status in statuses)
        total = done + sum(status.rows_left for status in statuses)

        async def report_rows(rows: int) -> None:
            nonlocal done
            done += rows
            await job.report(done=done, total=max(done, total))

        walker = Walker(self._meta, self._clock, self._known, job, rows_per_second=rows_per_second, by=by)
        await self._migrate_groups(job, walker, self.newest, report_rows)
        await job.report(done=done, total=done)

    async def go_back(self, job: RunningJob, version: int) -> None:
        """Reverts every group to `version` and truncates all logs, so that the earlier binary can read the data.

        It waits for nodes that are down. Raises SafetyRefused if a migration is irreversible.
        """
        await self.way_back(version)
        walker = Walker(self._meta, self._clock, self._known, job, rows_per_second=ROWS_PER_SECOND)
        marks = dict[GroupId, LogIndex]()
        while True:
            if await self._migrate_groups(job, walker, version, lambda _: job.report()):
                marks.clear()
            if not (blocker := await self._truncate_logs(version, marks)):
                return
            await job.report(blocker=blocker)
            await job.wait(LOOK_SECONDS)

    async def _migrate_groups(
        self, job: RunningJob, walker: Walker, target: int, walked: Walked, *, version_only: bool = False
    ) -> bool:
        """Migrates all groups to `target`, and returns whether any needed work.

        Repeats until a pass changes nothing, because splits and merges create new groups meanwhile.
        """
        any_moved = False
        while True:
            topology, moved = await self._read_topology(), False
            for group in self._list_groups(topology):
                try:
                    if topology.shard_map.resharding_of(group) is None:
                        moved |= await walker.migrate_group(group, target, walked, version_only=version_only)
                except WrongShard:
                    moved = True
            any_moved |= moved
            if not moved and not topology.shard_map.reshardings:
                return any_moved
            if not moved:
                await job.report(
                    blocker=f"shard {topology.shard_map.reshardings[0].parents[0]} is being split or merged"
                )
                await job.wait(LOOK_SECONDS)

    async def _truncate_logs(self, version: int, marks: dict[GroupId, LogIndex]) -> str:
        """Truncates the Raft logs on all nodes. Returns what blocks this, or an empty string when done.

        `marks` stores the index through which each log is truncated. A node may propose commands of the newer version
        until all its replicas are downgraded. The indexes are therefore read only after every replica is downgraded, so
        that no such command comes after them.
        """
        topology = await self._read_topology()
        for row, reply in (await self._query_versions(topology)).items():
            if isinstance(reply, DwError):
                return f"{row.name} is not responding, but must also be rolled back"
            if later := [replica.group for replica in reply.groups if replica.version > version]:
                marks.clear()
                return f"the replica of group {later[0]} on {row.name} is not rolled back yet"
        for group in self._list_groups(topology):
            if group not in marks:
                with suppress(WrongShard):  # its replicas then have no mark, and the next round has its children
                    marks[group] = (await self.ledger(group)).index
        for row in 2 * topology.nodes:  # in the first round a new replica may be fed from a log that is not cut yet
            try:
                await self._nodes.cut_logs(row.node, marks)
            except DwError as error:
                return f"{row.name} has not truncated its logs yet: {error.message}"
        return ""

    async def _dry_run_group(self, group: GroupId, replies: Mapping[NodeRow, NodeVersions | DwError]) -> DryRunResult:
        holders = [
            (replica.leads, row.node)
            for row, reply in replies.items()
            if isinstance(reply, NodeVersions) and self.newest in reply.checksums
            for replica in reply.groups
            if replica.group == group
        ]
        if not holders:
            message = f"no node that supports version {self.newest} has a replica of group {group}"
            raise Unavailable("migration.no_replica", message, hint="retry after more nodes are upgraded")
        return await self._nodes.rehearse(min(holders)[1], group, self.newest)

    async def _count_rows_by_group(self, migration: Migration, ledgers: Mapping[GroupId, Ledger]) -> dict[GroupId, int]:
        """Counts the rows in the migration's tables, for each group that has not finished the migration."""
        sizes = dict[GroupId, int]()
        for group, ledger in ledgers.items():
            row = ledger.row(migration.number)
            if (
                migration.tables
                and applies_to_group(migration.description, group)
                and not (row and row.is_done(backward=False))
            ):
                query = CountRows(tables=migration.tables)
                sizes[group] = (
                    await self._meta.read_group(group, query, deadline=self._make_deadline(LONG_SECONDS))
                ).rows
        return sizes

    async def _query_versions(self, topology: Topology) -> dict[NodeRow, NodeVersions | DwError]:
        async def query_node(row: NodeRow) -> NodeVersions | DwError:
            try:
                return await self._nodes.tell(row.node)
            except DwError as error:
                return error

        return await fan_out(topology.nodes, query_node, at_once=ASKED_AT_ONCE)

    async def ledger(self, group: GroupId) -> Ledger:
        """Returns the group's active version and migration history."""
        return await self._meta.read_group(group, GetLedger(), deadline=self._make_deadline(CALL_SECONDS))

    async def _read_topology(self) -> Topology:
        return await self._meta.read_group(CONTROL_GROUP, GetTopology(), deadline=self._make_deadline(CALL_SECONDS))

    def _list_groups(self, topology: Topology) -> tuple[GroupId, ...]:
        shards = dict.fromkeys(key_range.group for key_range in topology.shard_map.ranges)
        return (CONTROL_GROUP, *((AUDIT_GROUP,) if self._meta.has_trail() else ()), *shards)

    def _make_deadline(self, seconds: float) -> float:
        return self._clock.monotonic() + seconds


def estimate_migration_seconds(rows: int, rows_per_second: int) -> float:
    """Returns the seconds needed to migrate and verify `rows` rows at the given rate."""
    return rows * (1 + 1 / LOOKS_A_ROW) / rows_per_second


def _lacks_version(reply: NodeVersions | DwError, version: int) -> bool:
    return isinstance(reply, NodeVersions) and version not in reply.checksums


class Walker:
    """Migrates one group to a version in rate-limited batches, under a job's lease.

    Progress is stored in the group's migration history, so another node can resume the job. Errors from Raft reads and
    writes, and from the migrations, are passed on.
    """

    def __init__(
        self, meta: MigratingMeta, clock: Clock, known: Versions, job: RunningJob, *, rows_per_second: int, by: str = ""
    ) -> None:
        self._meta, self._clock, self._known, self._job, self._by = meta, clock, known, job, by
        self._batch_rows = max(1, min(BATCH_ROWS, rows_per_second // BATCHES_PER_SECOND_MIN))
        self._rows_per_second = rows_per_second
        self._pace = TokenBucket(
            clock, rate=rows_per_second, burst=min(2 * BATCH_ROWS_MAX, 2 * rows_per_second / BATCHES_PER_SECOND_MIN)
        )

    async def migrate_group(self, group: GroupId, target: int, walked: Walked, *, version_only: bool = False) -> bool:
        """Migrates the group to `target`, and returns whether it needed work.

        With `version_only`, the row migrations of `target` are left for later.
        """
        stepper = Stepper(self._known, target, batch_rows=self._batch_rows, by=self._by)
        ledger, moved = await self._fetch_ledger(group), False
        while (command := stepper.next(ledger)) and not (version_only and ledger.version == target):
            moved = True
            if isinstance(command, MigrateRows):
                while seconds := self._pace.take(command.limit):
                    await self._job.wait(max(seconds, 0.001))
            await walked(0)
            sent = self._clock.monotonic()
            try:
                receipt = await self._meta.migrate(
                    group, command, active=ledger.version, deadline=self._get_deadline(), fence=self._job.fence
                )
            except Conflict as error:  # the first two say that a worker, or an earlier try, has changed the version
                if error.code not in {VERSION_ACTIVE, TOO_EARLY} and not stepper.shrink_failed_batch(command, error):
                    raise Conflict(error.code, f"in group {group}, {error.message}", hint=error.hint) from error
            else:
                stepper.record_success(self._choose_batch_rows(self._clock.monotonic() - sent))
                await walked(receipt.count)
                if receipt.more:
                    continue
            ledger = await self._fetch_ledger(group)
        return moved

    def _choose_batch_rows(self, seconds: float) -> int:
        """Returns the next batch size, given how long the last commit took."""
        if seconds > OVERLOADED_SECONDS:
            return self._batch_rows
        return max(self._batch_rows, min(BATCH_ROWS_MAX, int(self._rows_per_second * seconds)))

    async def _fetch_ledger(self, group: GroupId) -> Ledger:
        return await self._meta.read_group(group, GetLedger(), deadline=self._get_deadline())

    def _get_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
