"""A cluster that is upgraded in virtual time. Jobs, records and fences are real; daemons and supervisors are models.

A switch really ends the runner on that node, and a daemon of 1.0 has none. The site notes every moment at which more
nodes are away than an upgrade may take.
"""

import asyncio
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from contextvars import Context, copy_context
from dataclasses import dataclass, field, replace
from typing import Any

from dwd.base.errors import DwError, InvalidArgument, NotFound, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, JobId, NodeId
from dwd.base.installation import Fitness, Installation
from dwd.base.policy import Goal
from dwd.base.releases import SERIES, Release
from dwd.base.units import MIB
from dwd.features.slo.core.burns import Burn
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.canary import Served
from dwd.features.upgrade.core.snapshot import ClusterSnapshot, GroupSnapshot, NodeSnapshot
from dwd.features.upgrade.core.values import FINALIZE, ROLL, Method, NodeUpgrade, PreflightResult, Upgrade, UpgradeSpec
from dwd.features.upgrade.ports import Confirm, confirm_always
from dwd.features.upgrade.post_upgrade import PostUpgradeWorker
from dwd.features.upgrade.restart import RestartKind
from dwd.features.upgrade.roll import RollKind
from dwd.features.upgrade.rollback import RollbackKind
from dwd.features.upgrade.service import UpgradeService
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.records import table
from dwd.meta.core.control.records.commands import ListRecords, RecordRow
from dwd.meta.core.control.rows import Domain, Liveness, NodeRow
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import OLDEST
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.jobs.leased import JobOptions
from dwd.meta.jobs.store import JobStore
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.support.fakes.virtual_time import LIFE

FIRST, OLD, NEW = "1.0.0", "1.1.0", "1.2.0"
START_SECONDS, CATCH_UP_SECONDS, HEAL_SECONDS = 1.0, 1.0, 2.0
OPTIONS = JobOptions(report=5.0)


@dataclass(kw_only=True)
class Machine:
    """A supervisor and its daemon. `runs` is empty while the daemon is down."""

    active: str
    runs: str
    started: float = -1_000.0
    switched: int = 1
    crashes: int = 0
    went_back: str = ""
    on: bool = True
    lacks: str = ""
    """A release that is not installed."""
    faults: tuple[str, ...] = ()
    """What a release says when it is examined."""
    worker_crashed_at: float | None = None
    needs_restart: bool = False


@dataclass(kw_only=True)
class Flaws:
    """What is wrong with the new release on some nodes."""

    never_starts: set[str] = field(default_factory=set)
    crash_loops: set[str] = field(default_factory=set)
    never_catches_up: set[str] = field(default_factory=set)
    loses_device: set[str] = field(default_factory=set)
    never_heals: set[str] = field(default_factory=set)
    slow_after: float | None = None
    leak_per_second: int = 0


class Site:
    """Lives on the running VirtualLoop. It is the `Cluster`, the `Switcher` and the `Downgrader` of every node."""

    def __init__(self, *, source: str = OLD, target: str = NEW, zones: str = "abc", goal: Goal = Goal.NONE) -> None:
        """`zones` has a letter for each node. n1 leads control."""
        self.source, self.target, self.goal, self.flaws = source, target, goal, Flaws()
        self.zones = {f"n{number}": zone for number, zone in enumerate(zones, 1)}
        self.machines = {name: Machine(active=source, runs=source) for name in self.zones}
        self.leader, self.away_max = "n1", 1
        self.switches: list[tuple[str, str]] = []
        self.breaches: list[str] = []
        self.burning: tuple[Burn, ...] = ()
        self.past_lives: list[JobNode] = []
        self.busy = False
        self.missing_fragments = ""
        """The next look gets no answer in time."""
        self.lowered: list[int] = []
        self.refusal: DwError | None = None
        self.barred: DwError | None = None
        """Why the version cannot be lowered."""
        self.unfinalizable: DwError | None = None
        self.series = next(one for one in SERIES if source.startswith(one.name))
        self.findings: tuple[PreflightResult, ...] = ()
        self.on_switch: Callable[[str], None] = lambda _name: None
        self.cluster = JobCluster(lambda _node: (), nodes=len(zones), shards=0, options=OPTIONS)
        self.control, self.clock = self.cluster.machines[CONTROL_GROUP], self.cluster.clock
        for version in range(OLDEST + 1, SERIES[0].version + 1):
            self.control.send(SetVersion(version=version), None, unix_ms=0)
        for name in self.machines:
            self._boot(name)
        self._operator = JobNode(self.cluster, NodeId(0))
        self.jobs, self.desk, _ = self._built(self._operator)
        self.store = self.desk.store

    # What tests do.

    async def start(self, kind: str = ROLL, *, force: bool = False, by: str = "ann", **arguments: str) -> JobId:
        given = {"target": self.target, "soak": "20", "leave": "1", **arguments} if kind == ROLL else arguments
        job, _ = await self.jobs.start(kind, given, agreed="", force=force, asked_by=by, deadline=1e12)
        return job

    async def run(self, kind: str = ROLL, *, force: bool = False, **arguments: str) -> JobRow:
        return await self.cluster.over(await self.start(kind, force=force, by="ann", **arguments))

    async def activate(self, name: str, release: str) -> None:
        """Switches a node by hand, and waits until it is whole."""
        await self.switch(self._row(name), Release.parse(release))
        await self.until(lambda: self.machines[name].runs == release and not self._is_away(name))

    async def until(self, holds: Callable[[], object], seconds: float = 3_600.0) -> None:
        async with asyncio.timeout(seconds):
            while not holds():  # noqa: ASYNC110 - virtual time
                await asyncio.sleep(0.25)

    def crash(self, name: str) -> None:
        """The daemon ends unasked, and its supervisor starts it again."""
        self.machines[name].crashes += 1
        self._restart(name)

    def power(self, name: str, *, on: bool) -> None:
        self.machines[name].on = on
        self._restart(name)

    @property
    def upgrade(self) -> Upgrade:
        return self.store.read_cached_history(self)[-1]

    def passages(self) -> list[NodeUpgrade]:
        return self.store.read_cached_node_upgrades(self, self.upgrade.number)

    def releases(self) -> set[str]:
        return {one.runs for one in self.machines.values()}

    def noticed(self, kind: AbsenceKind | None = None) -> set[str]:
        kinds = AbsenceKind if kind is None else (kind,)
        return {f"n{node}" for one in kinds for node in list_absences(self.control.topology(), one)}

    def events(self) -> list[str]:
        return [kind for (kind,) in self.control.tx.rows("SELECT kind FROM events WHERE kind LIKE 'upgrade.%'")]

    # A node's copy of control.

    def records(self, prefix: str) -> tuple[RecordRow, ...]:
        return table.list_records(self.control.tx, ListRecords(prefix=prefix)).records

    def has_records(self, kind: str) -> bool:
        return bool(self.records(f"{kind}/"))

    # Switcher.

    def sequence(self, nodes: Sequence[NodeRow], *, back: bool) -> tuple[NodeRow, ...] | None:
        return None

    async def look(self, node: NodeRow) -> Installation | None:
        machine = self._supervisor(node)
        return Installation(
            active=Release.parse(machine.active),
            installed=tuple(Release.parse(one) for one in (self.source, self.target) if one != machine.lacks),
            running=machine.runs == machine.active,
            crashes=machine.crashes,
            went_back=machine.went_back,
            switched_unix_ms=machine.switched,
        )

    async def examine(self, node: NodeRow, release: Release) -> Fitness:
        return Fitness(series=self.series, faults=self._supervisor(node).faults)

    async def switch(self, node: NodeRow, release: Release, confirm: Confirm = confirm_always) -> None:
        await confirm()
        machine, name = self._supervisor(node), node.name
        if str(release) == machine.lacks:
            raise NotFound("slot.not_installed", f"{release} is not installed")
        if machine.active == str(release):
            return
        away = [other for other in self.machines if other != name and self._is_away(other)]
        if machine.runs and len(away) >= self.away_max:
            self.breaches.append(f"{name} was stopped while {away} were away")
        self.switches.append((name, str(release)))
        machine.active, machine.switched, machine.crashes, machine.went_back = str(release), machine.switched + 1, 0, ""
        self._later(0.1, self._restart, name)
        self.on_switch(name)

    # Cluster.

    async def snapshot(self) -> ClusterSnapshot:
        await asyncio.sleep(0.01)
        flawed = self.flaws.never_heals
        short = sum(self._is_away(name) or self._has(name, flawed) for name in self.machines)
        busy, self.busy = self.busy, False
        return ClusterSnapshot(
            nodes={name: NodeSnapshot(row=self._row(name)) if busy else self._sight(name) for name in self.machines},
            groups={CONTROL_GROUP: GroupSnapshot(commit=10, members=frozenset(self.machines))},
            short=short,
            may_lack_fragments=bool(self.missing_fragments),
        )

    async def explain_missing_fragments(self, going: Collection[NodeId]) -> str:
        return self.missing_fragments

    def weakest_goal(self) -> Goal:
        if self.refusal is not None:
            raise self.refusal
        return self.goal

    async def objections(self, going: Collection[NodeId], *, forced: bool) -> tuple[str, ...]:
        others = [name for name in self.machines if int(name[1:]) not in going]
        if 2 * sum(bool(self.machines[name].runs) for name in others) <= len(self.machines):
            return ("control would have no quorum",)
        return ("repair is pending",) if not forced and any(map(self._is_away, others)) else ()

    async def list_interruptions(self, nodes: Collection[NodeId]) -> dict[NodeId, tuple[str, ...]]:
        return {node: await self.objections([node], forced=True) for node in nodes}

    async def restart(self, node: NodeId, run: int) -> int:
        machine = self.machines[name := f"n{node}"]
        if not machine.runs:
            raise Unavailable("rpc.unavailable", "it does not answer")
        if machine.faults:
            raise InvalidArgument("config.invalid", machine.faults[0])
        if run == (present := round(machine.started * 1000)):
            if away := [other for other in self.machines if other != name and self._is_away(other)]:
                self.breaches.append(f"{name} was stopped while {away} were away")
            self.switches.append((name, machine.active))
            machine.needs_restart = False
            self._later(0.1, self._restart, name)
            self.on_switch(name)
        return present

    async def hand_over(self, job: RunningJob, going: Collection[NodeId]) -> None:
        if int(self.leader[1:]) in going:
            self.leader = next(name for name in self.machines if int(name[1:]) not in going)

    async def served(self, seconds: int) -> tuple[Served, ...]:
        def latency(name: str) -> float:
            after = self.flaws.slow_after
            slow_for = 0.0 if after is None or self.machines[name].runs != self.target else self._uptime(name) - after
            return 0.2 if slow_for > seconds / 10 else 0.01

        return tuple(Served(node=n, operation="GetObject", requests=500, seconds=latency(n)) for n in self.machines)

    async def burns(self, since: int) -> tuple[Burn, ...]:
        return self.burning

    # WayBack.

    async def way_back(self, version: int) -> tuple[str, ...]:
        if self.barred is not None:
            raise self.barred
        return (f"the active version falls to {version}",)

    async def go_back(self, job: RunningJob, version: int) -> None:
        assert self.releases() == {self.target}, "the version falls before any node goes back"
        await self.way_back(version)
        self.lowered.append(version)

    def _sight(self, name: str) -> NodeSnapshot:
        machine, row = self.machines[name], self._row(name)
        if not machine.runs:
            return NodeSnapshot(row=row)
        uptime = self._uptime(name)
        behind = uptime < CATCH_UP_SECONDS or self._has(name, self.flaws.never_catches_up)
        leaked = int(uptime * self.flaws.leak_per_second) if machine.runs == self.target else 0
        crashed_at = machine.worker_crashed_at
        return NodeSnapshot(
            row=row,
            child_failure="" if crashed_at is None else "gateway worker 1 was killed by SIGSEGV",
            child_failure_age_seconds=self.clock.monotonic() - (crashed_at or 0),
            release=machine.runs,
            uptime_seconds=uptime,
            needs_restart=machine.needs_restart,
            memory_bytes=200 * MIB + leaked,
            leads=frozenset({CONTROL_GROUP} if name == self.leader else set[GroupId]()),
            applied={CONTROL_GROUP: 5 if behind else 10},
            faults=(f"device d of {name} is failed",) if self._has(name, self.flaws.loses_device) else (),
        )

    def _row(self, name: str) -> NodeRow:
        row = self.control.topology().node(NodeId(int(name[1:])))
        assert row is not None
        return replace(row, domain=Domain(zone=self.zones[name]))

    def _supervisor(self, node: NodeRow) -> Machine:
        if not self.machines[node.name].on:
            raise Unavailable("rpc.unavailable", "its supervisor does not answer")
        return self.machines[node.name]

    def _has(self, name: str, flawed: set[str]) -> bool:
        return name in flawed and self.machines[name].runs == self.target

    def _uptime(self, name: str) -> float:
        return self.clock.monotonic() - self.machines[name].started

    def _is_away(self, name: str) -> bool:
        machine = self.machines[name]
        return machine.runs != machine.active or self._uptime(name) < CATCH_UP_SECONDS + HEAL_SECONDS

    def _later(self, seconds: float, act: Callable[[str], None], name: str) -> None:
        self.cluster.loop.call_later(seconds, act, name, context=Context())

    def _restart(self, name: str) -> None:
        self.machines[name].runs = ""
        self.cluster.kill(NodeId(int(name[1:])))
        self._later(START_SECONDS, self._start, name)

    def _start(self, name: str) -> None:
        machine = self.machines[name]
        if machine.runs or not machine.on:
            return
        if machine.active == self.target and name in self.flaws.crash_loops:
            self.crash(name)
            return
        if machine.active == self.target and name in self.flaws.never_starts:
            machine.active, machine.switched, machine.went_back = (
                self.source,
                machine.switched + 1,
                "it never got ready",
            )
        machine.runs, machine.started = machine.active, self.clock.monotonic()
        self.cluster.judge(NodeId(int(name[1:])), Liveness.UP)
        self._boot(name)

    def _boot(self, name: str) -> None:
        number = NodeId(int(name[1:]))
        self.cluster.nodes[number].life.over = True
        self.past_lives.append(self.cluster.nodes[number])
        node = self.cluster.nodes[number] = JobNode(self.cluster, number)
        if self.machines[name].runs == FIRST:
            node.failures = []
            return
        jobs, _, kinds = self._built(node)
        node.start(kinds)
        context = copy_context()
        context.run(LIFE.set, node.life)
        tending = PostUpgradeWorker(self._parts(node), copy=self, jobs=jobs)
        context.run(node.tasks.spawn, _tend(tending), name="tending")

    def _parts(self, node: JobNode) -> UpgradeContext:
        meta: Any = node
        return UpgradeContext(
            node=node.id,
            meta=meta,
            clock=self.clock,
            store=UpgradeStore(meta, self.clock),
            cluster=self,
            method=Method.SLOTS,
            switcher=lambda _method: self,
        )

    def _built(self, node: JobNode) -> tuple[JobStore, UpgradeService, Sequence[JobKind]]:
        async def findings(_order: UpgradeSpec) -> tuple[PreflightResult, ...]:
            return self.findings

        parts = self._parts(node)
        kinds = (
            RollKind(parts, findings=findings, series=lambda: self.series),
            RollbackKind(parts, self),
            RestartKind(parts, series=lambda: self.series),
            _Finalize(self),
        )
        jobs = JobStore(meta=parts.meta, kinds=kinds, clock=self.clock)
        unasked: Any = None
        return jobs, UpgradeService(parts, jobs=jobs, findings=findings, migrations=unasked), kinds


@dataclass
class _Finalize:
    """Stands in for the job, and changes nothing."""

    site: Site
    name = FINALIZE

    async def plan(self, arguments: object, *, force: bool) -> JobPlan:
        if self.site.unfinalizable is not None:
            raise self.site.unfinalizable
        return JobPlan(steps=("finalise",))

    async def run(self, job: RunningJob) -> None:
        await job.wait(30)

    async def verify(self, job: RunningJob) -> None:
        job.conclude("finalised")

    async def cancelled(self, job: RunningJob) -> None:
        job.conclude("cancelled")


async def _tend(tending: PostUpgradeWorker) -> None:
    while True:
        with suppress(DwError):
            await tending.work()
        await asyncio.sleep(tending.idle_seconds)
