"""Runs automatic sharding on the leader of the control group, which is the Raft group for cluster-wide state.

Once per measurement window, the worker polls the shards and starts the split, merge or move job that `ShardBalancer`
chooses.

A daily budget limits how many keys such jobs may move. Before a job starts, its keys are deducted from the budget by
compare-and-swap. If an old and a new leader both try to start a job, only one of them therefore succeeds. If the leader
dies between the deduction and the start, the only harm is some wasted budget.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, GroupId, JobId, NodeId, job_name
from dwd.base.json_form import from_json
from dwd.base.limits import CALL_SECONDS
from dwd.cluster.sharding.busy import jobs_by_shard, shard_jobs
from dwd.cluster.sharding.core.balancer import ShardBalancer, Situation
from dwd.cluster.sharding.core.budget import ChangeBudget
from dwd.cluster.sharding.core.decisions import Decision, DecisionRow, Hold
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.cluster.sharding.core.rules import WINDOW, read_sharding_rules
from dwd.cluster.sharding.core.watch import Watch
from dwd.cluster.sharding.gauges import SHORTEST_REST_SECONDS
from dwd.cluster.sharding.resharding import TRIM, Details
from dwd.cluster.sharding.store import BalancerStore
from dwd.cluster.sharding.survey import ShardSurvey
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.events import record
from dwd.meta.jobs.store import JobStore
from dwd.runtime.worker import Progress

NOTABLE_SHARE = 0.1
"""The load at which a shard starts to affect leader balancing.

It is a fraction of the operations per second at which a shard is split.
"""


class BalancerWorker:
    """The worker that starts automatic shard jobs. It is woken when the control state changes."""

    name = "shards.steering"

    def __init__(
        self, *, meta: MetaClient, survey: ShardSurvey, store: BalancerStore, jobs: JobStore, clock: Clock
    ) -> None:
        self._meta, self._survey, self._store, self._jobs, self._clock = meta, survey, store, jobs, clock
        self._last_poll = clock.monotonic()
        self._balancer: ShardBalancer | None = None
        self._budget: tuple[ChangeBudget, int] | None = None

    @property
    def idle_seconds(self) -> float:
        topology = self._meta.view.topology_or_none()
        length = WINDOW.effective_value(topology) if topology else WINDOW.default
        return max(SHORTEST_REST_SECONDS, self._last_poll + length - self._clock.monotonic())

    @property
    def load_histories(self) -> Mapping[GroupId, Watch]:
        """The load history of each shard. Empty until this node has led the control group for a window."""
        return self._balancer.watches if self._balancer else {}

    def get_busy_shard_loads(self) -> dict[GroupId, float]:
        """Returns the operations per second of the shards that are busy enough to affect leader balancing."""
        least = NOTABLE_SHARE * read_sharding_rules(self._meta.view.topology()).operations_limit
        loads = ((group, watch.forecaster.load) for group, watch in self.load_histories.items())
        return {group: load for group, load in loads if load >= least}

    async def work(self) -> Progress:
        """Runs the shard balancer once per measurement window, if this node leads the control group."""
        now = self._clock.monotonic()
        leads = self._meta.leads(CONTROL_GROUP)
        if not leads:
            self._balancer = self._budget = None
        if now - self._last_poll >= WINDOW.effective_value(self._meta.view.topology()):
            self._last_poll = now
            if leads:
                await self._balance()
        return Progress.IDLE

    async def _balance(self) -> None:
        shards = await self._survey.fetch_shards()
        balancer = self._balancer = self._balancer or ShardBalancer(await self._store.load_seasons())
        ledger, revision = self._budget = self._budget or await self._store.read_budget()
        topology, live = self._meta.view.topology(), shard_jobs(self._meta.view)
        jobs = {**_find_trimmed_shards(live, shards), **jobs_by_shard(self._meta.view)}
        voters: dict[JobId, set[NodeId]] = {job.job: set() for job in live}
        for shard in (shard for shard in shards if shard.group in jobs):
            voters[jobs[shard.group].job].update(shard.voters)
        state = Situation(
            now_ms=self._clock.unix_ms(),
            topology=topology,
            rules=read_sharding_rules(topology),
            shards=shards,
            ledger=ledger,
            job=job_name(live[0].job) if live else "",
            concerned=jobs,
            job_voters=tuple(voters.values()),
        )
        balancer.observe(state)
        keys = {shard.group: await self._survey.read_key_load(shard) for shard in balancer.list_split_candidates(state)}
        for decision in balancer.decide(state, keys):
            row = _build_row(decision, state) if decision.held else await self._start_job(decision, state, revision)
            watch = balancer.watches[decision.shard]
            refusal = row.considered[-1] if row.held == Hold.REFUSED else ""
            if not refusal or refusal != watch.refusal:
                await self._store.record_decision(row)
            watch.refusal = refusal
        await self._store.save_seasons(balancer.watches)

    async def _start_job(self, decision: Decision, seen: Situation, revision: int) -> DecisionRow:
        kind, arguments = decision.action.job_kind, decision.arguments
        event = RecordEvent(
            kind="shard.decided",
            text=f"Shard {decision.shard} will {decision.aim} ({seen.rules.mode} mode): {decision.seen}",
            about=(subjects.group(decision.shard),),
        )
        try:
            plan, _ = await self._jobs.plan(kind, arguments, force=False)  # what is refused costs no budget
            decision = decision.with_warnings(plan.warnings)
            if decision.held:
                return _build_row(decision, seen)
            self._budget = None
            charged = seen.ledger.with_charge(decision.keys, seen.now_ms, begins_gap=decision.keeps_gap)
            await self._store.save_budget(charged, revision)
            deadline = self._clock.monotonic() + CALL_SECONDS
            await record(self._meta, event, deadline=deadline)
            job, _ = await self._jobs.start(
                kind, arguments, agreed="", force=False, asked_by=self.name, deadline=deadline
            )
        except DwError as error:
            return _build_row(decision.with_remark(error.message, Hold.REFUSED), seen)
        return replace(_build_row(decision, seen), job=job_name(job))


def _find_trimmed_shards(jobs: Sequence[JobRow], shards: Sequence[ShardFacts]) -> dict[GroupId, JobRow]:
    """Maps the new shards that still delete their siblings' rows to the split jobs that wait for that."""
    splits = [(job, from_json(Details, job.plan.details)) for job in jobs if job.step_name == TRIM]
    return {shard.group: job for job, keys in splits for shard in shards if keys.start <= shard.start < keys.end}


def _build_row(decision: Decision, state: Situation) -> DecisionRow:
    return DecisionRow(
        unix_ms=state.now_ms,
        mode=state.rules.mode,
        shard=decision.shard,
        action=decision.action,
        seen=decision.seen,
        considered=decision.considered,
        chosen=decision.outcome_text,
        held=decision.held or "",
    )
