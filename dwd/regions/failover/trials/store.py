"""Stores the results of readiness trials and their budget in the control group, so that all nodes share them."""

import zlib
from collections.abc import Collection, Mapping
from dataclasses import field, replace

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.meta.client import MetaClient
from dwd.meta.records import Records
from dwd.regions.failover.core.trial_results import HOUR_MS, Results
from dwd.regions.failover.trials.budget import Purpose, divide_budget
from dwd.regions.failover.trials.settings import TRIAL_BUDGET
from dwd.runtime.concurrency import map_concurrent

PAGES = 64
"""The number of records among which the buckets' results are divided."""
_DEPENDENCIES = "dependencies"
_SPENT = "spent"


@frozen
class Spending:
    """The requests to other systems in one hour of the clock."""

    hour: int = 0
    requests: int = 0


@frozen
class Grant:
    """Requests that were taken from the budget of `hour`."""

    hour: int = 0
    requests: Mapping[Purpose, int] = field(default_factory=dict)


class TrialStore:
    """Every method may raise the errors of `Records`."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._results = Records("region-trials", Results, meta=meta, clock=clock)
        self._spending = Records("region-trial-budget", Spending, meta=meta, clock=clock)

    async def load(self) -> Results:
        pages = [record.value async for record in self._results.each()]
        return Results(
            dependencies={name: result for page in pages for name, result in page.dependencies.items()},
            buckets={name: result for page in pages for name, result in page.buckets.items()},
        )

    async def save(self, new: Results, *, dependencies: Collection[str], buckets: Collection[str]) -> None:
        """Adds the results. In the records that it changes, it keeps only the named dependencies and buckets."""
        pages = {_DEPENDENCIES: Results(dependencies=new.dependencies)} if new.dependencies else {}
        for name, result in new.buckets.items():
            page = get_page(name)
            pages[page] = Results(buckets={**pages.get(page, Results()).buckets, name: result})

        async def save_page(page: str) -> None:
            def merge(stored: Results | None) -> Results:
                old, added = stored or Results(), pages[page]
                return Results(
                    dependencies={
                        name: result
                        for name, result in {**old.dependencies, **added.dependencies}.items()
                        if name in dependencies
                    },
                    buckets={name: each for name, each in {**old.buckets, **added.buckets}.items() if name in buckets},
                )

            await self._results.update(page, merge)

        await map_concurrent(pages, save_page)

    async def reserve(self, wanted: Mapping[Purpose, int], *, per_round: int) -> Grant:
        """Takes up to that many requests from this hour's budget, as `divide_budget` allows."""
        budget, grant = TRIAL_BUDGET.effective_value(self._meta.view.topology()), Grant()

        def take(old: Spending | None) -> Spending:
            nonlocal grant
            hour, elapsed_ms = divmod(self._clock.unix_ms(), HOUR_MS)
            spent = old.requests if old and old.hour == hour else 0
            shares = divide_budget(
                wanted, budget=budget, spent=spent, per_round=per_round, elapsed=elapsed_ms / HOUR_MS
            )
            grant = Grant(hour=hour, requests=shares)
            return Spending(hour=hour, requests=spent + sum(grant.requests.values()))

        if any(wanted.values()):
            await self._spending.update(_SPENT, take)
        return grant

    async def refund(self, grant: Grant, requests: int) -> None:
        """Returns the unused requests of a grant to the budget."""

        def give_back(stored: Spending | None) -> Spending:
            old = stored or Spending()
            return replace(old, requests=max(0, old.requests - requests)) if old.hour == grant.hour else old

        if requests:
            await self._spending.update(_SPENT, give_back)


def get_page(bucket: str) -> str:
    """Returns the name of the record that holds the bucket's result."""
    return f"buckets/{zlib.crc32(bucket.encode()) % PAGES:02}"
