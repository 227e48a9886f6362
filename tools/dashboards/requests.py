"""The boards about what clients see: the overview, S3 and the SLOs."""

from dwd.runtime.observability.query import Combine, Read
from tools.dashboards.parts import (
    ANY_IS_BAD,
    ANY_IS_WORRYING,
    BUDGET,
    FILLING,
    SHARE,
    Board,
    Look,
    line,
    number,
    panel,
    percentiles,
)

MAX, MIN = Combine.MAX, Combine.MIN
_REQUESTS = line("gateway.requests")
_FAILED = line("gateway.requests", status="5..").over(_REQUESTS)
_FULL = line("devices.used").over(line("devices.capacity"))
_THROUGHPUT = panel(
    "Throughput",
    "Request and response body bytes.",
    line("gateway.received", "in"),
    line("gateway.sent", "out"),
)
_LATENCY = panel(
    "Latency",
    "Time from the headers of an S3 request to the end of its response.",
    *percentiles("gateway.request.duration"),
)
_BY_STATUS = panel(
    "Requests by status",
    "S3 requests. 4xx is a client error, and 5xx a server error.",
    line("gateway.requests", by="status"),
    look=Look.STACKED,
)
_BUDGETS = panel(
    "Error budget left",
    "Over the last 30 days. `dwctl slo explain NAME` shows what consumed it.",
    line("slo.budget.left", by="objective", combine=MIN, of_leader=True),
    look=Look.BARS,
    unit=SHARE,
    limits=BUDGET,
)

OVERVIEW = Board(
    name="overview",
    title="Overview",
    meaning="Cluster health and client traffic.",
    rows={
        "Health": (
            number(
                "Nodes down",
                "As seen by the control group's leader. Run `dwctl why NODE` for details.",
                line("cluster.member.down", of_leader=True),
                limits=ANY_IS_BAD,
                empty="no leader",
            ),
            number(
                "Groups without leader",
                "Highest count seen by any node. These groups accept no writes. See `dwctl raft status`.",
                line("raft.leaderless", combine=MAX),
                limits=ANY_IS_BAD,
            ),
            number(
                "Blocks degraded",
                "Blocks that are missing a fragment but still readable. See `dwctl heal status`.",
                line("blocks.short", state="degraded", of_leader=True),
                limits=ANY_IS_WORRYING,
            ),
            number(
                "Blocks exposed",
                "Blocks that one more failure would make unreadable.",
                line("blocks.short", state="exposed", of_leader=True),
                limits=ANY_IS_BAD,
            ),
            number(
                "Requests failing",
                "Percentage of S3 requests that return 5xx.",
                _FAILED,
                unit=SHARE,
                limits=((0, "green"), (0.001, "orange"), (0.01, "red")),
                empty="no requests",
            ),
            number("Capacity used", "Across all devices.", _FULL, unit=SHARE, limits=FILLING),
        ),
        "Clients": (_BY_STATUS, _LATENCY, _THROUGHPUT),
        "Resources": (
            panel(
                "Capacity",
                "Space used by fragments, and space still available.",
                line("devices.used", "used"),
                line("devices.available", "available"),
                look=Look.STACKED,
            ),
            panel("CPU", "100 % is one core.", line("process.cpu", by="node")),
            _BUDGETS,
        ),
    },
)

S3 = Board(
    name="s3",
    title="S3",
    meaning="Traffic, errors, latency and saturation of the gateways, by operation and by bucket.",
    rows={
        "Traffic and errors": (
            panel("Requests by operation", "S3 requests.", line("gateway.requests", by="operation"), look=Look.STACKED),
            _BY_STATUS,
            _THROUGHPUT,
            panel(
                "Error rate by node",
                "Percentage of each gateway's requests that return 5xx.",
                line("gateway.requests", by="node", status="5..").over(line("gateway.requests", by="node")),
                unit=SHARE,
            ),
            panel(
                "Failure causes",
                "Server-side errors, by error code.",
                line("objects.errors", by="code"),
                empty="none",
            ),
            panel(
                "Authentication failures",
                "Invalid keys, tokens and signatures, by API.",
                line("authentication.refused", by="door"),
                empty="none",
            ),
        ),
        "Latency and saturation": (
            _LATENCY,
            panel("p99 by operation", "Measured at the gateway.", line("gateway.request.duration", by="operation")),
            panel("Requests in flight", "Requests being served now.", line("gateway.in_flight", by="node")),
            panel("Connections", "Open client connections.", line("connections.open", by="listener")),
        ),
        "Buckets: the 100 busiest per node, with the rest grouped as other": (
            panel("Requests by bucket", "S3 requests.", line("gateway.bucket.requests", by="bucket")),
            panel("p99 by bucket", "Measured at the gateway.", line("gateway.bucket.request.duration", by="bucket")),
            panel(
                "Throughput by bucket",
                "Request and response body bytes.",
                line("gateway.bucket.received", "in", by="bucket"),
                line("gateway.bucket.sent", "out", by="bucket"),
            ),
            panel(
                "Refused and failed, by bucket",
                "Refused means 4xx, and failed means 5xx.",
                line("gateway.bucket.requests", by="bucket outcome", outcome="refused|failed"),
                empty="none",
            ),
        ),
    },
)

SLOS = Board(
    name="slos",
    title="SLOs",
    meaning="Objectives, error budgets and burn rates.",
    rows={
        "Budgets": (
            _BUDGETS,
            panel(
                "Budget left, as time",
                "Length of a total outage that the remaining budget allows.",
                line("slo.budget.time", by="objective", combine=MIN, of_leader=True),
                look=Look.BARS,
            ),
            panel(
                "Budget over time",
                "Remaining percentage of the 30-day error budget.",
                line("slo.budget.left", by="objective", combine=MIN, of_leader=True),
                unit=SHARE,
            ),
            panel(
                "Attainment",
                "Attainment over the last 30 days, next to each target.",
                line("slo.attained", by="objective", combine=MIN, of_leader=True),
                line("slo.target", "target", by="objective", combine=MAX, of_leader=True),
                unit=SHARE,
            ),
        ),
        "Burn rate: 1 spends the budget in exactly 30 days": tuple(
            panel(
                f"Burn over {windows}",
                f"The lower burn rate of the two windows. An alert fires above {limit:g}.",
                line("slo.burn.sustained", by="objective", combine=MAX, of_leader=True, pair=pair),
            )
            for pair, windows, limit in (
                ("fast", "1 h and 5 min", 14.4),
                ("medium", "6 h and 30 min", 6),
                ("slow", "3 d and 6 h", 1),
            )
        ),
        "Budget consumption": (
            panel("Requests failing", "Percentage of S3 requests that return 5xx.", _FAILED, unit=SHARE),
            panel(
                "Failed requests by node",
                "In the selected time range.",
                line("gateway.requests", read=Read.INCREASE, by="node", status="5.."),
                look=Look.BARS,
                empty="none",
            ),
        ),
    },
)
