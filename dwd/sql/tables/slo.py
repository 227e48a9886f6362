"""The table `slo`."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable

from dwd.slo.core.budgets import Standing
from dwd.slo.ledger import Ledger
from dwd.sql.core.pages import Row


async def slo_rows(ledger: Ledger) -> AsyncGenerator[Iterable[Row], None]:
    yield map(_row, await ledger.current())


def _row(standing: Standing) -> Row:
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
