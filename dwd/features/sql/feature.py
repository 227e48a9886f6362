"""Declares the SQL feature, which runs queries on files in buckets and on the cluster's own state."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.plugins.feature import Feature, WorkerSpec, declare_service
from dwd.api.points import LISTENERS, REST_ENDPOINTS
from dwd.features.diagnosis.points import DOCTOR_CHECKS, MACHINE_FACTS
from dwd.features.sql.config import Postgres
from dwd.features.sql.service.settings import SETTINGS
from dwd.features.sql.startup import BUILT
from dwd.meta.core.control.backup_rules import HISTORY, Saved

OWN_KINDS = (
    Kind(name="sql_views", title="SQL views", records={"sql.view": Saved("SQL view")}),
    Kind(name="sql_usage", title="Use of SQL allowances", records={"sql.usage": HISTORY}),
)

FEATURE = Feature(
    name="sql",
    needs=("audit", "compliance", "intrusion"),
    start="dwd.features.sql.startup:start",
    services=(
        declare_service("Sql", "dwd.features.sql.wiring:sql_servicer"),
        declare_service("SqlViews", "dwd.features.sql.wiring:views_servicer"),
    ),
    workers=tuple(
        WorkerSpec(name, "dwd.features.sql.wiring:workers", when=lambda context: BUILT in context.components)
        for name in ("sql.usage", "sql.watch")
    ),
    settings=SETTINGS,
    admin_only=("sql.sandbox", "sql.watch"),
    extensions=(
        KINDS.add("dwd.features.sql.feature:OWN_KINDS"),
        REST_ENDPOINTS.add("dwd.features.sql.wiring:endpoints"),
        DOCTOR_CHECKS.add("dwd.features.sql.doctor:CHECKS"),
        MACHINE_FACTS.add(
            "dwd.features.sql.wiring:add_sandbox_facts", when=lambda context: BUILT in context.components
        ),
        LISTENERS.add(
            "dwd.features.sql.postgres.wiring:serve_postgres", when=lambda context: context.get(Postgres).enabled
        ),
    ),
    audited_fields="comment format pattern",
    declared_fields=("dwd.features.sql.files.views:VIEW_NAME",),
)
