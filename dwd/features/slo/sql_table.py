"""Implements the SQL table `slo`, which shows the status of each objective."""

from collections.abc import AsyncGenerator, Iterable

from dwd.features.context import FeatureContext
from dwd.features.slo.core.budgets import BudgetStatus
from dwd.features.slo.reader import SloReader
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.scans import OperatorTable, Scan
from dwd.features.sql.core.tables import NUMBER, TEXT, table

SLO = table(
    "slo",
    "Status of each objective over the last 30 days, as shown by `dwctl slo status`. NULL means no data.",
    ("name", TEXT, "Name of the objective."),
    ("indicator", TEXT, "The indicator that is measured."),
    ("bucket", TEXT, "The bucket, or NULL for the whole cluster."),
    ("promise", TEXT, "Description of the objective."),
    ("state", TEXT, "ok, burning, low, exhausted or no data."),
    ("target", NUMBER, "Target fraction of good events."),
    ("attained", NUMBER, "Actual fraction of good events."),
    ("total", NUMBER, "Total number of events."),
    ("bad", NUMBER, "Number of bad events."),
    ("budget_left", NUMBER, "Fraction of the error budget that remains. Negative if the budget is exceeded."),
    ("burn_5m", NUMBER, "The burn rate over 5 minutes. At a rate of 1, the budget lasts exactly 30 days."),
    ("burn_30m", NUMBER, "The burn rate over 30 minutes."),
    ("burn_1h", NUMBER, "The burn rate over an hour."),
    ("burn_6h", NUMBER, "The burn rate over 6 hours."),
    ("burn_3d", NUMBER, "The burn rate over 3 days."),
    ("downtime_seconds", NUMBER, "For availability: the time in which no node served, outside maintenance."),
    ("uptime", NUMBER, "For availability: the fraction of the measured time that was not downtime."),
)


async def _scan(context: FeatureContext, _request: Scan) -> AsyncGenerator[Iterable[Row]]:
    yield map(_to_row, await SloReader(context.meta, context.clock).read_current_statuses())


def _to_row(status: BudgetStatus) -> Row:
    objective = status.objective
    return {
        "name": objective.name,
        "indicator": str(objective.indicator),
        "bucket": objective.bucket or None,
        "promise": objective.description,
        "state": status.state,
        "target": objective.target,
        "attained": status.attained,
        "total": status.counts.total,
        "bad": status.counts.bad,
        "budget_left": status.budget_left,
        "downtime_seconds": status.downtime.seconds if status.downtime else None,
        "uptime": status.downtime.uptime if status.downtime else None,
        **{f"burn_{window}": rate for window, rate in status.burn.items()},
    }


TABLE = OperatorTable(SLO, "Slos/GetSloStatus", _scan)
