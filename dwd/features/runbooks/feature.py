"""Runs scripted procedures as durable jobs, with approvals."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.plugins.access import RUNNING
from dwd.api.plugins.feature import Feature, JobSpec, WorkerSpec, declare_service, has_records
from dwd.api.points import CONSOLE_PAGES
from dwd.features.alerting.points import ALERT_RULES
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, TEMPORARY, Saved

_JOBS = "dwd.features.runbooks.wiring:job_kinds"

OWN_KINDS = (
    Kind(
        name="runbooks",
        title="Runbooks",
        records={"runbook.source": Saved("runbook")},
        handler="dwd.features.runbooks.kind_handlers:RunbookHandler",
    ),
    Kind(
        name="runbook_runs",
        title="Runs of runbooks",
        records={"runbook.run": HISTORY, "runbook.step": HISTORY, "runbook.order": TEMPORARY, "runbook.check": DERIVED},
    ),
)

FEATURE = Feature(
    name="runbooks",
    needs=("alerting", "audit", "backup"),
    services=(declare_service("Runbooks", "dwd.features.runbooks.api.servicer:RunbooksServicer"),),
    jobs=(
        JobSpec(
            "runbook.run",
            RUNNING,
            _JOBS,
            endless=True,
            check_change="dwd.features.runbooks.wiring:authorize_run_change",
        ),
    ),
    workers=(
        WorkerSpec("runbook.watch", "dwd.features.runbooks.wiring:build_workers", when=has_records("runbook.source")),
    ),
    extensions=(
        ALERT_RULES.add("dwd.features.runbooks.alerts:SECTIONS"),
        KINDS.add("dwd.features.runbooks.feature:OWN_KINDS"),
        CONSOLE_PAGES.add("dwd.features.runbooks.pages:PAGES"),
    ),
    audited_fields="step",
    audited_arguments="order runbook",
)
