"""The table `slo`."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable

from dwd.features.slo.core.budgets import BudgetStatus
from dwd.features.slo.reader import SloReader
from dwd.features.sql.core.pages import Row


async def slo_rows(ledger: SloReader) -> AsyncGenerator[Iterable[Row], None]:
    yield map(_row, await ledger.current())


def _row(standing: BudgetStatus) -> Row:
    objective = standing.objective
    return {
        "name": objective.name,
        "indicator": str(objective.indicator),
        "bucket": objective.bucket or None,
        "promise": objective.promise,
        "state": standing.state,
        "target": objective.target,
        "attained": standing.attained,
        "total": standing.counts.total,
        "bad": standing.counts.bad,
        "budget_left": standing.budget_left,
        **{f"burn_{window}": rate for window, rate in standing.burn.items()},
    }
