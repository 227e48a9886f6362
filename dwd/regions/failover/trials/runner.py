"""Runs a round of readiness trials within a time limit and the budget of requests, and reports what is known.

A round tries dependencies, and then buckets in turns. Buckets without a valid success come first, and then those
that were tried longest ago. What a round does not reach keeps its last result.

A named key that fails must not count against the buckets that do not depend on it. A request can choose any key for an
object, and the shards keep no totals by key. So only a search of all its versions shows that a bucket does not need a
key. The search reads only metadata, and is not stored, because the next write could disprove it.
"""

import asyncio
import math
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from dwd.base.errors import DwError, InvariantViolation
from dwd.base.frozen import frozen
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, ListVersions
from dwd.objects.at_rest import object_encryption
from dwd.objects.context import Context
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.regions.failover.core.trial_results import (
    HOUR_MS,
    NAMES_MAX,
    BucketResult,
    Dependency,
    Result,
    Results,
    TrialReport,
    build_report,
    list_not_fresh,
)
from dwd.regions.failover.trials.budget import OVERDUE_MS, Purpose
from dwd.regions.failover.trials.dependencies import DependencyTrials, Trial, shard_dependency
from dwd.regions.failover.trials.samples import SampleReader, describe_error
from dwd.regions.failover.trials.store import Grant, TrialStore, get_page
from dwd.regions.failover.trials.survey import Survey, survey_buckets
from dwd.regions.failover.trials.tier_blocks import NotTriedError, TierBlockFinder
from dwd.runtime.concurrency import for_each_concurrent

AT_ONCE = 16
SURVEY_SHARE, DEPENDENCIES_SHARE, NEW_BUCKETS_SHARE, BUCKETS_SHARE = 0.3, 0.5, 0.65, 0.9
"""The shares of a round's time after which the survey ends, dependencies time out, no bucket begins, and all end."""
KEY_USERS_SHARE = 0.8
"""The share after which the search for the buckets that use a failed key ends."""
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
RETRY_MS = 30_000
"""How long an asker that accepts recent results leaves a trial alone that did not succeed."""
FULL_ROUND_SECONDS = 5.0
"""In a shorter round, a timeout proves nothing, and so keeps the last result."""
EARLY_TIMEOUT_SECONDS = 0.05
"""An error this close to a deadline counts as a timeout."""
JOIN_SECONDS = 1.0
"""For how long after a round's start an asker that wants everything tried now may still share it."""
SEARCHED_VERSIONS_MAX = 30_000
"""The most versions of one bucket that a round searches."""


@dataclass(slots=True, kw_only=True)
class _Round:
    began: float
    seconds: float
    survey: Survey
    last: Results
    silent: dict[str, Result] = field(default_factory=dict)
    """The failures of the shards that did not answer the survey."""
    dependencies: dict[str, Result] = field(default_factory=dict)
    buckets: dict[str, BucketResult] = field(default_factory=dict)
    requests: Counter[Purpose] = field(default_factory=Counter)
    """What remains of the round's grant."""
    is_budget_spent: bool = False
    left_out: list[Dependency] = field(default_factory=list)
    """The dependencies that were chosen, but got no new result."""
    refused: list[str] = field(default_factory=list)
    """The buckets that got no new result after the budget was spent."""
    key_users: KeyUsers | None = None

    @property
    def is_short(self) -> bool:
        return self.seconds < FULL_ROUND_SECONDS

    @property
    def results(self) -> Results:
        return Results(
            dependencies={**self.last.dependencies, **self.silent, **self.dependencies},
            buckets={**self.last.buckets, **self.buckets},
        )

    def at(self, share: float) -> float:
        return self.began + share * self.seconds

    def name_bucket_trial(self, bucket: str) -> str:
        return f"bucket {bucket} {self.survey.stocks[bucket].contents}"


@frozen
class KeyUsers:
    by_key: Mapping[str, Collection[str]]
    """For each key's name, the buckets that have it as their default, or have a version under it."""
    unsearched: frozenset[str]
    """The buckets that were not searched to their end, and so may use any key."""


class TrialRunner:
    """Runs this region's trials on this node. Rounds with different limits may overlap, and so may those of nodes."""

    def __init__(self, context: Context, store: ErasureBlockStore, tiers: RemoteTiers, *, node_name: str) -> None:
        self._context, self._clock, self._node_name = context, context.clock, node_name
        self._finder = TierBlockFinder(context.meta, context.clock)
        self._trials = DependencyTrials(context, store, tiers, self._finder)
        self._store = TrialStore(context.meta, context.clock)
        self._running: dict[tuple[float, int], tuple[float, asyncio.Task[TrialReport | Exception]]] = {}
        """The start and the task of the latest round for each set of arguments."""
        self._inconclusive: dict[tuple[str, bool], float] = {}
        """When each trial last ended without a result, apart for short rounds so that they hold up no full one."""

    async def run(self, seconds: float, age_ms_max: int) -> TrialReport:
        """Reports within about `seconds`. Raises the errors of `MetaClient` if the control group cannot be read.

        An `age_ms_max` of 0 repeats everything. Otherwise, only older successes and the gaps are tried.
        """

        async def run_shared() -> TrialReport | Exception:
            try:
                return await self._run(seconds, age_ms_max)
            except Exception as error:  # noqa: BLE001 - each asker raises it
                return error

        now = self._clock.monotonic()
        self._running = {limits: each for limits, each in self._running.items() if not each[1].done()}
        began, task = self._running.get((seconds, age_ms_max), (now, None))
        if task is None or (not age_ms_max and now - began > JOIN_SECONDS):
            task = self._context.tasks.spawn(run_shared(), name="readiness trials")
            self._running[seconds, age_ms_max] = now, task
        if isinstance(outcome := await asyncio.shield(task), Exception):
            raise outcome
        return outcome

    async def _run(self, seconds: float, age_ms_max: int) -> TrialReport:
        began = self._clock.monotonic()
        await self._context.meta.refresh_view(deadline=began + seconds)
        survey = await survey_buckets(self._context.meta, self._clock, deadline=began + SURVEY_SHARE * seconds)
        state = _Round(began=began, seconds=seconds, survey=survey, last=await self._store.load())
        self._finder.forget_deleted(survey)
        self._inconclusive = {key: at for key, at in self._inconclusive.items() if began - at < OVERDUE_MS / 1000}
        trials, now_ms = await self._trials.list_trials(survey), self._clock.unix_ms()
        for group, problem in survey.silent.items():
            state.silent[shard_dependency(group)] = Result(at_unix_ms=now_ms, problem=problem)
        await self._run_round(state, trials, age_ms_max)
        needs = [_narrow_to_users(each, state.key_users) for each in trials]
        report = build_report(needs, survey.stocks, state.results, self._clock.unix_ms())
        keys = [state.dependencies.get(each.name) for each in trials if each.named_key]
        if state.key_users:
            users = frozenset(
                name for each in needs if each.named_key for name in (*(each.buckets or ()), *each.unsearched)
            )
            node = self._node_name if all(keys) else ""
            report = replace(report, vault_tried_on=node, vault_buckets=users if len(users) <= NAMES_MAX else None)
        has_keys = bool(keys) and all(result and not result.problem for result in keys)
        if not age_ms_max or state.is_budget_spent:
            old = list_not_fresh(state.left_out, state.refused, survey.stocks, state.last, self._clock.unix_ms())
            report = replace(report, not_fresh=old)
        return replace(
            report, is_budget_spent=state.is_budget_spent, vault_works_on=self._node_name if has_keys else ""
        )

    async def _run_round(self, state: _Round, trials: Mapping[Dependency, Trial], age_ms_max: int) -> None:
        dependencies = self._choose_dependencies(state, trials, age_ms_max)
        buckets = self._choose_buckets(state, age_ms_max)
        wanted, grant = Counter[Purpose](), Grant()
        for dependency, purpose in dependencies.items():
            wanted[purpose] += dependency.requests
        for name, purpose in buckets.items():
            wanted[purpose] += len(state.survey.stocks[name].tiers) * REQUESTS_PER_TIERED_BUCKET
        with suppress(DwError, TimeoutError):  # without a grant, tiers and Vault keep their last results
            async with asyncio.timeout(state.at(DEPENDENCIES_SHARE) - self._clock.monotonic()):
                grant = await self._store.reserve(wanted, per_round=sum(each.requests for each in trials))
        state.requests.update(grant.requests)
        await self._try_dependencies(state, trials, dependencies)
        parts = partial(self._search_key_users, state, trials), partial(self._try_buckets, state, buckets)
        await for_each_concurrent(parts, lambda part: part(), at_once=len(parts))
        new = Results(dependencies=state.dependencies | ({} if state.is_short else state.silent), buckets=state.buckets)
        with suppress(DwError, TimeoutError):  # the report holds without the copy, and the next round tries again
            async with asyncio.timeout(state.at(1) - self._clock.monotonic()):
                await self._store.refund(grant, state.requests.total())
                await self._store.save(new, dependencies={each.name for each in trials}, buckets=state.survey.buckets)

    async def _search_key_users(self, state: _Round, dependencies: Iterable[Dependency]) -> None:
        results, now_ms = state.results, self._clock.unix_ms()
        keys = (results.find_dependency(each.name, now_ms) for each in dependencies if each.named_key)
        if any(result is None or result.problem for result in keys):
            state.key_users = await find_key_users(self._context, state.survey, state.at(KEY_USERS_SHARE))

    def _measure_idle_ms(self, state: _Round, trial: str, result: Result | None) -> float:
        """Returns how long ago the trial last ran, with or without a result."""
        ended = self._inconclusive.get((trial, state.is_short), -math.inf)
        return min(result.age_ms(self._clock.unix_ms()) if result else math.inf, max(0, state.began - ended) * 1000)

    def _choose_dependencies(
        self, state: _Round, trials: Mapping[Dependency, Trial], age_ms_max: int
    ) -> dict[Dependency, Purpose]:
        """Returns the dependencies to try, oldest result first."""
        now_ms, chosen = self._clock.unix_ms(), {}
        for dependency in sorted(trials, key=lambda each: state.last.dependencies.get(each.name, Result()).at_unix_ms):
            result = state.last.find_dependency(dependency.name, now_ms)
            idle_ms = self._measure_idle_ms(state, dependency.name, result)
            success_ms = result.age_ms(now_ms) if result and not result.problem else math.inf
            if dependency.name in state.silent or success_ms < age_ms_max or idle_ms < min(age_ms_max, RETRY_MS):
                continue
            if idle_ms >= OVERDUE_MS:
                chosen[dependency] = Purpose.OVERDUE_DEPENDENCY
            else:
                is_repeat = success_ms < OVERDUE_MS
                chosen[dependency] = Purpose.REPEATED_DEPENDENCY if is_repeat else Purpose.FAILED_DEPENDENCY
        return chosen

    def _choose_buckets(self, state: _Round, age_ms_max: int) -> dict[str, Purpose]:
        """Returns the buckets to try: first those without a valid success, and then the others, oldest first."""
        now_ms, survey, never = self._clock.unix_ms(), state.survey, BucketResult()
        surveyed = set(survey.stocks).difference(*(survey.shards[group] for group in survey.silent))
        urgent, due = {}, {}
        for name in sorted(surveyed, key=lambda name: (state.last.buckets.get(name, never).at_unix_ms, get_page(name))):
            result = state.last.find_bucket(name, survey.stocks[name], now_ms)
            idle_ms = self._measure_idle_ms(state, state.name_bucket_trial(name), result)
            if result is None or result.problem:
                if idle_ms >= min(age_ms_max, RETRY_MS):
                    urgent[name] = Purpose.OVERDUE_BUCKET if idle_ms >= OVERDUE_MS else Purpose.FAILED_BUCKET
            elif not age_ms_max or (result.age_ms(now_ms) >= REPEAT_BUCKET_MS and idle_ms >= OVERDUE_MS):
                due[name] = Purpose.REPEATED_BUCKET
        return urgent | due

    def _is_hurried_timeout(self, state: _Round, result: Result, deadline: float) -> bool:
        """Returns whether a trial that has just ended may have failed only because the round is short."""
        return bool(result.problem) and state.is_short and self._clock.monotonic() >= deadline - EARLY_TIMEOUT_SECONDS

    async def _try_dependencies(
        self, state: _Round, trials: Mapping[Dependency, Trial], chosen: Mapping[Dependency, Purpose]
    ) -> None:
        deadline = state.at(DEPENDENCIES_SHARE)
        last_start = (self._clock.monotonic() + deadline) / 2  # a later trial could time out although all is well

        async def attempt(dependency: Dependency) -> None:
            if self._clock.monotonic() >= last_start:
                return
            if dependency.requests > state.requests[chosen[dependency]]:
                state.is_budget_spent = True
                return
            state.requests[chosen[dependency]] -= dependency.requests
            result = await self._try_dependency(trials[dependency], deadline)
            if result is None or self._is_hurried_timeout(state, result, deadline):
                self._inconclusive[dependency.name, state.is_short] = state.began
            else:
                state.dependencies[dependency.name] = result

        await for_each_concurrent(chosen, attempt, at_once=4 * AT_ONCE)
        state.left_out = [each for each in chosen if each.name not in state.dependencies]

    async def _try_dependency(self, trial: Trial, deadline: float) -> Result | None:
        try:
            async with asyncio.timeout(deadline - self._clock.monotonic()):
                await trial(deadline)
        except NotTriedError:
            return None
        except InvariantViolation:
            raise
        except (DwError, TimeoutError) as error:
            return Result(at_unix_ms=self._clock.unix_ms(), problem=describe_error(error))
        return Result(at_unix_ms=self._clock.unix_ms())

    async def _try_buckets(self, state: _Round, chosen: Mapping[str, Purpose]) -> None:
        results, now_ms = state.results, self._clock.unix_ms()
        working = {
            name
            for name in results.dependencies
            if (each := results.find_dependency(name, now_ms)) and not each.problem
        }
        readers = {
            purpose: SampleReader(self._context, self._finder, state.survey, working, state.requests[purpose])
            for purpose in set(chosen.values())
        }
        last_start, deadline = state.at(NEW_BUCKETS_SHARE), state.at(BUCKETS_SHARE)
        last_repeat = min(last_start, self._clock.monotonic() + REPEAT_SECONDS)
        urgent = sum(purpose is not Purpose.REPEATED_BUCKET for purpose in chosen.values())
        share = min(TURN_VERSIONS_MAX, max(TURN_VERSIONS_MIN, URGENT_VERSIONS // max(1, urgent)))

        async def attempt(name: str) -> None:
            is_repeat, reader = chosen[name] is Purpose.REPEATED_BUCKET, readers[chosen[name]]
            if self._clock.monotonic() >= (last_repeat if is_repeat else last_start):
                return
            last, versions = state.last.buckets.get(name, BucketResult()), TURN_VERSIONS_MAX if is_repeat else share
            result = await reader.try_bucket(name, last, versions=versions, deadline=deadline)
            if result and not self._is_hurried_timeout(state, result, deadline):
                state.buckets[name] = result
            elif result or not reader.is_budget_spent:  # a bucket that the budget refused must still become overdue
                self._inconclusive[state.name_bucket_trial(name), state.is_short] = state.began
            else:
                state.refused.append(name)

        await for_each_concurrent(chosen, attempt, at_once=AT_ONCE)
        for purpose, reader in readers.items():
            state.requests[purpose] = reader.requests
            state.is_budget_spent |= reader.is_budget_spent


async def find_key_users(context: Context, survey: Survey, deadline: float) -> KeyUsers:
    by_key = defaultdict[str, set[str]](set)
    unsearched = set(survey.stocks).union(*(survey.shards[group] for group in survey.silent))
    for row in survey.buckets.values():
        by_key[row.at_rest.named_key].add(row.name)

    async def search(bucket: str) -> None:
        key, version, limit = "", 0, min(QUERY_PAGE_MAX, SEARCHED_VERSIONS_MAX)
        for _ in range(SEARCHED_VERSIONS_MAX // limit):
            query = ListVersions(bucket=bucket, after_key=key, after_version=version, limit=limit)
            page = await context.meta.list_versions(query, deadline=deadline)
            for row in page.versions:
                by_key[object_encryption(row.sealing).named_key].add(bucket)
            if not page.truncated:
                unsearched.discard(bucket)
                return
            key, version = page.next_key, page.next_version

    async def attempt(bucket: str) -> None:
        if (seconds := deadline - context.clock.monotonic()) <= 0:
            return
        try:
            async with asyncio.timeout(seconds):
                await search(bucket)
        except InvariantViolation:
            raise
        except DwError, TimeoutError:
            return  # it stays unsearched

    await for_each_concurrent(survey.stocks, attempt, at_once=AT_ONCE)
    return KeyUsers(by_key=by_key, unsearched=frozenset(unsearched))


def _narrow_to_users(dependency: Dependency, users: KeyUsers | None) -> Dependency:
    """Limits a key's dependency to the buckets that use it, or may."""
    if users is None or not dependency.named_key:
        return dependency
    known = users.by_key.get(dependency.named_key, ())
    return replace(
        dependency, buckets=tuple(sorted(known)), unsearched=tuple(sorted(users.unsearched.difference(known)))
    )
