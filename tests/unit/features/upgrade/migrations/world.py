"""A cluster in memory whose nodes run a later binary, with the job that finalises and one that only goes back."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from unittest.mock import AsyncMock

from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import CONTROL_GROUP, ClusterId, GroupId, LogIndex, NodeId
from dwd.base.json_form import from_json, to_json
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.values import UPGRADES, Method, Phase, Upgrade, UpgradeSpec
from dwd.features.upgrade.finalize import FinalizeKind
from dwd.features.upgrade.migrations.engine import MigrationEngine
from dwd.features.upgrade.migrations.ports import HeldGroup, NodeVersions
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.core.apply import Command
from dwd.meta.core.control.commands import InitialiseCluster, UpdateNode
from dwd.meta.core.control.presplit import initial_shards
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.core.control.rows import Domain, NodeAddresses
from dwd.meta.core.fencing import Fence
from dwd.meta.core.migrations import applied_table
from dwd.meta.core.migrations.commands import CountRows, GetLedger, Ledger, SetVersion
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.versions import NEWEST, OLDEST, Versions
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.records import zero_padded_name
from dwd.meta.store.dry_run import DryRunResult
from tests.migrations.populations import put
from tests.support.fakes.job_cluster import JobCluster, JobNode

BACK = "test.back"
UNUSED: Any = None


@dataclass
class World:
    """It stands in for what the nodes answer (`MigratingNodes`)."""

    known: Versions
    objects: int = 5
    version: int = NEWEST
    """The active version that the groups begin with."""
    phase: Phase | None = Phase.UPGRADED
    answers: dict[int, DwError | NodeVersions] = field(default_factory=dict)
    """Of the nodes that do not answer as the others do."""
    fault: str = ""
    """What a rehearsal finds."""
    rehearsed: list[tuple[NodeId, GroupId]] = field(default_factory=list)
    cut: dict[NodeId, set[int]] = field(default_factory=dict)
    """The versions that the groups had when each node cut its logs."""
    converted_at: set[int] = field(default_factory=set)
    """The versions that the groups had when the records were converted."""
    rights: Any = field(default_factory=lambda: AsyncMock(**{"describe.return_value": []}))
    cluster: JobCluster = field(init=False)

    def start(self, *, shards: int = 2) -> JobCluster:
        cluster = JobCluster(self.kinds, shards=shards)
        self.prepare(cluster)
        return cluster

    def prepare(self, cluster: JobCluster) -> None:
        self.cluster, self.cut = cluster, {}
        for group, machine in cluster.machines.items():
            machine.knows(self.known)
            self.send(group, *(SetVersion(version=version + 1) for version in range(OLDEST, self.version)))
            if group != CONTROL_GROUP:
                self.send(group, *(put(f"k{number}") for number in range(self.objects)))
        founding = InitialiseCluster(
            cluster=ClusterId("ab" * 16),
            name="c",
            authority_certificate=b"",
            sealed_authority_key=b"",
            keyring_version=1,
            shards=initial_shards(len(cluster.machines) - 1),
        )
        self.send(CONTROL_GROUP, founding)
        for node in cluster.nodes:
            self.announce(node, self.known.newest)
        if self.phase is not None:
            upgrade = Upgrade(number=1, order=UpgradeSpec(target="9.0.0"), source="8.0.0", phase=self.phase)
            self.send(CONTROL_GROUP, SetRecord(path=f"{UPGRADES}/{zero_padded_name(1)}", body=to_json(upgrade)))

    def announce(self, node: int, newest: int) -> None:
        addresses = NodeAddresses(grpc="", s3="", admin="")
        self.send(
            CONTROL_GROUP, UpdateNode(node=NodeId(node), addresses=addresses, domain=Domain(), version_newest=newest)
        )

    def send(self, group: int, *commands: Command) -> None:
        for command in commands:
            self.cluster.apply(NodeId(0), GroupId(group), command, None)

    def engine(self, node: JobNode | None = None) -> MigrationEngine:
        node = node or self.cluster.nodes[NodeId(1)]
        return MigrationEngine(meta=_Meta(node), nodes=self, clock=node.clock, known=self.known)

    def kinds(self, node: JobNode) -> tuple[JobKind, JobKind]:
        store = UpgradeStore(node, node.clock)
        parts = UpgradeContext(
            node=node.id,
            meta=node,
            clock=node.clock,
            store=store,
            cluster=UNUSED,
            method=Method.SLOTS,
            switcher=_silent,
        )
        finalize = FinalizeKind(parts, self.engine(node), self.convert_records, self.rights)
        return finalize, _BackKind(self.engine(node))

    async def convert_records(self) -> None:
        self.converted_at = self.versions()

    def ledgers(self) -> list[Ledger]:
        return [applied_table.read(machine.tx) for machine in self.cluster.machines.values()]

    def versions(self) -> set[int]:
        return {one.version for one in self.ledgers()}

    def upgrade(self) -> Upgrade:
        *_, (body,) = self.cluster.machines[CONTROL_GROUP].tx.rows("SELECT body FROM records ORDER BY path")
        return from_json(Upgrade, body)

    def etags(self) -> set[str]:
        shards = [machine for group, machine in self.cluster.machines.items() if group != CONTROL_GROUP]
        return {etag for machine in shards for (etag,) in machine.tx.rows("SELECT etag FROM objects")}

    async def tell(self, node: NodeId) -> NodeVersions:
        if isinstance(answer := self.answers.get(node), DwError):
            raise answer
        held = (
            HeldGroup(group=group, version=one.version, leads=self.cluster.nodes[node].leads(group))
            for group, one in zip(self.cluster.machines, self.ledgers(), strict=True)
        )
        checksums = {self.known.newest: self.known.checksum(self.known.newest)}
        return answer or NodeVersions(checksums=checksums, groups=tuple(held))

    async def rehearse(self, node: NodeId, group: GroupId, version: int) -> DryRunResult:
        self.rehearsed.append((node, group))
        return DryRunResult(rows=self.objects, seconds=0.5, fault=self.fault)

    async def cut_logs(self, node: NodeId, marks: Mapping[GroupId, LogIndex]) -> None:
        assert set(marks) == set(self.cluster.machines)
        self.cut[node] = self.versions()


def _silent(_method: Method) -> Any:
    raise Unavailable("slot.no_supervisor", "no supervisor answers")


class _Meta:
    """`MigratingMeta`."""

    def __init__(self, node: JobNode) -> None:
        self.view = node

    async def read_group(self, group: GroupId, query: Any, *, deadline: float) -> Any:
        if isinstance(query, GetLedger | CountRows):
            return applied_table.run_query(self.view.cluster.machines[group].tx, query)
        return await self.view.read(query, deadline=deadline)

    async def migrate(self, group: GroupId, command: Any, *, active: int, deadline: float, fence: Fence) -> Receipt:
        return await self.view.shard(group, command, deadline=deadline, fence=fence)

    def version(self, group: GroupId) -> int:
        return applied_table.read(self.view.cluster.machines[group].tx).version

    def has_trail(self) -> bool:
        return False


@dataclass
class _BackKind:
    """The step of a rollback that lowers the version, alone."""

    engine: MigrationEngine
    name = BACK

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        return JobPlan(steps=("lower",), lines=await self.engine.way_back(NEWEST))

    async def run(self, job: RunningJob) -> None:
        await self.engine.go_back(job, NEWEST)

    async def verify(self, job: RunningJob) -> None: ...

    async def cancelled(self, job: RunningJob) -> None: ...
