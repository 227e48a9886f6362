"""The table `slo`."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable

from dwd.features.context import FeatureContext
from dwd.features.slo.core.budgets import BudgetStatus
from dwd.features.slo.reader import SloReader
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.scans import OperatorTable, Scan
from dwd.features.sql.core.tables import NUMBER, TEXT, table

SLO = table(
    "slo",
    "How each objective stands over the last 30 days, as `dwctl slo status` shows it. NULL means no data.",
    ("name", TEXT, "The objective."),
    ("indicator", TEXT, "What it measures."),
    ("bucket", TEXT, "Its bucket, or NULL for the whole cluster."),
    ("promise", TEXT, "The objective as a sentence."),
    ("state", TEXT, "ok, burning, low, exhausted or no data."),
    ("target", NUMBER, "The share that has to be good."),
    ("attained", NUMBER, "The share that was good."),
    ("total", NUMBER, "How much was counted."),
    ("bad", NUMBER, "How much of that was bad."),
    ("budget_left", NUMBER, "The share of the error budget that is left. It is below 0 when overspent."),
    ("burn_5m", NUMBER, "The burn rate over 5 minutes. At 1, the budget lasts exactly the 30 days."),
    ("burn_30m", NUMBER, "The burn rate over 30 minutes."),
    ("burn_1h", NUMBER, "The burn rate over an hour."),
    ("burn_6h", NUMBER, "The burn rate over 6 hours."),
    ("burn_3d", NUMBER, "The burn rate over 3 days."),
)


async def _scan(context: FeatureContext, _request: Scan) -> AsyncGenerator[Iterable[Row], None]:
    yield map(_row, await SloReader(context.meta, context.clock).current())


def _row(status: BudgetStatus) -> Row:
    objective = status.objective
    return {
        "name": objective.name,
        "indicator": str(objective.indicator),
        "bucket": objective.bucket or None,
        "promise": objective.promise,
        "state": status.state,
        "target": objective.target,
        "attained": status.attained,
        "total": status.counts.total,
        "bad": status.counts.bad,
        "budget_left": status.budget_left,
        **{f"burn_{window}": rate for window, rate in status.burn.items()},
    }


TABLE = OperatorTable(SLO, "Slos/GetSloStatus", _scan)
