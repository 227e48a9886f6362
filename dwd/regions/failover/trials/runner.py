"""Runs a round of readiness trials within a time limit and the budget of requests, and reports what is known.

A round tries every dependency, and then buckets in turns. Buckets without a valid success come first, and then those
that were tried longest ago. What a round does not reach keeps its last result.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from dwd.base.errors import DwError, InvariantViolation
from dwd.blocks.store import ErasureBlockStore
from dwd.objects.context import Context
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.regions.failover.core.trial_results import (
    HOUR_MS,
    BucketResult,
    Dependency,
    Result,
    Results,
    TrialReport,
    build_report,
)
from dwd.regions.failover.trials.dependencies import DependencyTrials, Trial, shard_dependency
from dwd.regions.failover.trials.samples import SampleReader, describe_error, key_dependency
from dwd.regions.failover.trials.store import Grant, TrialStore, get_page
from dwd.regions.failover.trials.survey import Survey, survey_buckets
from dwd.runtime.concurrency import for_each_concurrent

AT_ONCE = 16
SURVEY_SHARE, DEPENDENCIES_SHARE, NEW_BUCKETS_SHARE, BUCKETS_SHARE = 0.3, 0.5, 0.65, 0.9
"""The shares of a round's time after which the survey ends, dependencies time out, no bucket begins, and all end."""
REPEAT_SECONDS = 0.5
"""How long a round goes on repeating buckets that have a valid success."""
REPEAT_BUCKET_MS = HOUR_MS
"""The age at which a bucket is due again, unless the asker wants everything tried now."""
TURN_VERSIONS_MIN, TURN_VERSIONS_MAX = 30, 3_000
"""How many versions a bucket's turn searches for samples."""
URGENT_VERSIONS = 30_000
"""The versions that the buckets without a valid success search together, so that many of them fit into a round."""
REQUESTS_PER_TIERED_BUCKET = 8
"""What is reserved for a bucket's samples in one tier. The unused part is returned."""


@dataclass(slots=True, kw_only=True)
class _Round:
    began: float
    seconds: float
    survey: Survey
    last: Results
    dependencies: dict[str, Result] = field(default_factory=dict)
    buckets: dict[str, BucketResult] = field(default_factory=dict)
    unused_requests: int = 0
    is_budget_spent: bool = False

    def at(self, share: float) -> float:
        return self.began + share * self.seconds


class TrialRunner:
    """Runs this region's trials on this node. Rounds may overlap, also between nodes."""

    def __init__(self, context: Context, store: ErasureBlockStore, tiers: RemoteTiers, *, node_name: str) -> None:
        self._context, self._clock, self._node_name = context, context.clock, node_name
        self._trials = DependencyTrials(context, store, tiers)
        self._store = TrialStore(context.meta, context.clock)

    async def run(self, seconds: float, age_ms_max: int) -> TrialReport:
        """Reports within about `seconds`. Raises the errors of `MetaClient` if the control group cannot be read.

        No round runs if everything has succeeded, and the dependencies did so in the last `age_ms_max`.
        """
        began = self._clock.monotonic()
        await self._context.meta.refresh_view(deadline=began + seconds)
        survey = await survey_buckets(self._context.meta, self._clock, deadline=began + SURVEY_SHARE * seconds)
        state = _Round(began=began, seconds=seconds, survey=survey, last=await self._store.load())
        trials, now_ms = self._trials.list_trials(survey), self._clock.unix_ms()
        for group, problem in survey.silent.items():
            state.dependencies[shard_dependency(group)] = Result(at_unix_ms=now_ms, problem=problem)
        report = self._report(state, trials)
        results = (state.last.dependencies.get(dependency.name, Result()) for dependency in trials)
        if report.gaps or any(result.age_ms(now_ms) >= age_ms_max for result in results):
            await self._run_round(state, trials, REPEAT_BUCKET_MS if age_ms_max else 0)
            report = self._report(state, trials)
        return report

    def _report(self, state: _Round, trials: Mapping[Dependency, Trial]) -> TrialReport:
        results = Results(
            dependencies={**state.last.dependencies, **state.dependencies},
            buckets={**state.last.buckets, **state.buckets},
        )
        now_ms = self._clock.unix_ms()
        report = build_report(list(trials), state.survey.stocks, results, now_ms)
        keys = [state.dependencies.get(each.name) for each in trials if each.name.startswith(key_dependency(""))]
        has_keys = bool(keys) and all(result and not result.problem for result in keys)
        return replace(
            report, is_budget_spent=state.is_budget_spent, vault_works_on=self._node_name if has_keys else ""
        )

    async def _run_round(self, state: _Round, trials: Mapping[Dependency, Trial], repeat_ms: int) -> None:
        urgent, due = self._order_buckets(state, repeat_ms)
        tiered = sum(state.survey.stocks[name].tiers for name in (*urgent, *due))
        grant = Grant()
        with suppress(DwError, TimeoutError):  # without a grant, tiers and Vault keep their last results
            async with asyncio.timeout(state.at(DEPENDENCIES_SHARE) - self._clock.monotonic()):
                needed = sum(dependency.requests for dependency in trials)
                grant = await self._store.reserve(dependencies=needed, samples=tiered * REQUESTS_PER_TIERED_BUCKET)
        await self._try_dependencies(state, trials, grant.dependencies)
        await self._try_buckets(state, urgent, due, grant.samples)
        new = Results(dependencies=state.dependencies, buckets=state.buckets)
        with suppress(DwError, TimeoutError):  # the report holds without the copy, and the next round tries again
            async with asyncio.timeout(state.at(1) - self._clock.monotonic()):
                await self._store.refund(grant, state.unused_requests)
                await self._store.save(new, dependencies={each.name for each in trials}, buckets=state.survey.buckets)

    def _order_buckets(self, state: _Round, repeat_ms: int) -> tuple[list[str], list[str]]:
        """Returns the buckets without a valid success, and those whose success is `repeat_ms` old, oldest first."""
        now_ms, stocks, never = self._clock.unix_ms(), state.survey.stocks, BucketResult()
        urgent, due = [], []
        for name in sorted(stocks, key=lambda name: (state.last.buckets.get(name, never).at_unix_ms, get_page(name))):
            result = state.last.find_bucket(name, stocks[name], now_ms)
            if result is None or result.problem:
                urgent.append(name)
            elif result.age_ms(now_ms) >= repeat_ms:
                due.append(name)
        return urgent, due

    async def _try_dependencies(self, state: _Round, trials: Mapping[Dependency, Trial], requests: int) -> None:
        deadline, affordable = state.at(DEPENDENCIES_SHARE), []
        for dependency in sorted(trials, key=lambda each: state.last.dependencies.get(each.name, Result()).at_unix_ms):
            if dependency.requests > requests:
                state.is_budget_spent = True
            elif dependency.name not in state.dependencies:
                requests -= dependency.requests
                affordable.append(dependency)
        state.unused_requests += requests
        last_start = (self._clock.monotonic() + deadline) / 2  # a later trial could time out although all is well

        async def attempt(dependency: Dependency) -> None:
            if self._clock.monotonic() >= last_start:
                state.unused_requests += dependency.requests
                return
            problem = ""
            try:
                async with asyncio.timeout(deadline - self._clock.monotonic()):
                    await trials[dependency](deadline)
            except InvariantViolation:
                raise
            except (DwError, TimeoutError) as error:
                problem = describe_error(error)
            state.dependencies[dependency.name] = Result(at_unix_ms=self._clock.unix_ms(), problem=problem)

        await for_each_concurrent(affordable, attempt, at_once=4 * AT_ONCE)

    async def _try_buckets(self, state: _Round, urgent: Sequence[str], due: Sequence[str], requests: int) -> None:
        working = {name for name, result in state.dependencies.items() if not result.problem}
        reader, survey = SampleReader(self._context, working, requests), state.survey
        last_start = state.at(NEW_BUCKETS_SHARE)
        last_repeat = min(last_start, self._clock.monotonic() + REPEAT_SECONDS)

        async def attempt(turn: tuple[str, float, int]) -> None:
            name, begin_by, versions = turn
            if self._clock.monotonic() < begin_by:
                bucket, last = survey.buckets[name], state.last.buckets.get(name, BucketResult())
                if result := await reader.try_bucket(
                    bucket, survey.stocks[name], last, versions=versions, deadline=state.at(BUCKETS_SHARE)
                ):
                    state.buckets[name] = result

        share = min(TURN_VERSIONS_MAX, max(TURN_VERSIONS_MIN, URGENT_VERSIONS // max(1, len(urgent))))
        turns = [(name, last_start, share) for name in urgent]
        turns += ((name, last_repeat, TURN_VERSIONS_MAX) for name in due)
        await for_each_concurrent(turns, attempt, at_once=AT_ONCE)
        state.unused_requests += reader.requests
        state.is_budget_spent |= reader.is_budget_spent
