"""The boards about what clients see: the overview, S3 and the SLOs."""

from __future__ import annotations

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
    "Bytes of bodies that clients sent and were sent.",
    line("gateway.received", "in"),
    line("gateway.sent", "out"),
)
_LATENCY = panel(
    "Latency", "From the head of an S3 request to the end of its answer.", *percentiles("gateway.request.duration")
)
_BY_STATUS = panel(
    "Requests by status",
    "S3 requests. A 4xx is the caller's fault, and a 5xx the cluster's.",
    line("gateway.requests", by="status"),
    look=Look.STACKED,
)
_BUDGETS = panel(
    "Error budget left",
    "Of the last 30 days. `dwctl slo explain NAME` says what consumed it.",
    line("slo.budget.left", by="objective", combine=MIN, of_leader=True),
    look=Look.BARS,
    unit=SHARE,
    limits=BUDGET,
)

OVERVIEW = Board(
    name="overview",
    title="Overview",
    meaning="Whether anything is wrong, and what clients see.",
    rows={
        "Health": (
            number(
                "Nodes down",
                "As control's leader knows it. `dwctl why NODE` tells more.",
                line("cluster.member.down", of_leader=True),
                limits=ANY_IS_BAD,
                empty="no leader",
            ),
            number(
                "Groups without leader",
                "The most that any node sees. They take no writes. See `dwctl raft status`.",
                line("raft.leaderless", combine=MAX),
                limits=ANY_IS_BAD,
            ),
            number(
                "Blocks degraded",
                "They lack a fragment, and can still be read. See `dwctl heal status`.",
                line("blocks.short", state="degraded", of_leader=True),
                limits=ANY_IS_WORRYING,
            ),
            number(
                "Blocks exposed",
                "One more loss makes them unreadable.",
                line("blocks.short", state="exposed", of_leader=True),
                limits=ANY_IS_BAD,
            ),
            number(
                "Requests failing",
                "The share of S3 requests that end in a 5xx.",
                _FAILED,
                unit=SHARE,
                limits=((0, "green"), (0.001, "orange"), (0.01, "red")),
                empty="no requests",
            ),
            number("Capacity used", "Of all devices together.", _FULL, unit=SHARE, limits=FILLING),
        ),
        "Clients": (_BY_STATUS, _LATENCY, _THROUGHPUT),
        "Resources": (
            panel(
                "Capacity",
                "What fragments take on the devices, and what can still be written.",
                line("devices.used", "used"),
                line("devices.available", "available"),
                look=Look.STACKED,
            ),
            panel("Processor", "100 % is one core.", line("process.cpu", by="node")),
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
                "Failing, by node",
                "The share of each gateway's requests that end in a 5xx.",
                line("gateway.requests", by="node", status="5..").over(line("gateway.requests", by="node")),
                unit=SHARE,
            ),
            panel(
                "Causes of failures",
                "Errors that are not the caller's, by their code.",
                line("objects.errors", by="code"),
                empty="none",
            ),
            panel(
                "Refused sign-ins",
                "Wrong keys, tokens and signatures, by door.",
                line("authentication.refused", by="door"),
                empty="none",
            ),
        ),
        "Latency and saturation": (
            _LATENCY,
            panel("p99 by operation", "At the gateway.", line("gateway.request.duration", by="operation")),
            panel("Requests in flight", "Being served now.", line("gateway.in_flight", by="node")),
            panel("Connections", "Open connections of clients.", line("connections.open", by="listener")),
        ),
        "Buckets: the 100 busiest of each node, and the rest as other": (
            panel("Requests by bucket", "S3 requests.", line("gateway.bucket.requests", by="bucket")),
            panel("p99 by bucket", "At the gateway.", line("gateway.bucket.request.duration", by="bucket")),
            panel(
                "Throughput by bucket",
                "Bytes of bodies.",
                line("gateway.bucket.received", "in", by="bucket"),
                line("gateway.bucket.sent", "out", by="bucket"),
            ),
            panel(
                "Refused and failed, by bucket",
                "Refused is a 4xx, and failed a 5xx.",
                line("gateway.bucket.requests", by="bucket outcome", outcome="refused|failed"),
                empty="none",
            ),
        ),
    },
)

SLOS = Board(
    name="slos",
    title="SLOs",
    meaning="Objectives, their error budgets, and how fast those burn.",
    rows={
        "Budgets": (
            _BUDGETS,
            panel(
                "Budget left, as time",
                "How long a complete failure could still last.",
                line("slo.budget.time", by="objective", combine=MIN, of_leader=True),
                look=Look.BARS,
            ),
            panel(
                "Budget over time",
                "The share that is left of the last 30 days' budget.",
                line("slo.budget.left", by="objective", combine=MIN, of_leader=True),
                unit=SHARE,
            ),
            panel(
                "Attained",
                "The good share of the last 30 days, beside each target.",
                line("slo.attained", by="objective", combine=MIN, of_leader=True),
                line("slo.target", "target", by="objective", combine=MAX, of_leader=True),
                unit=SHARE,
            ),
        ),
        "Burn rate: 1 spends the budget in exactly 30 days": tuple(
            panel(
                f"Burn over {windows}",
                f"The lesser of the two windows. Above {limit:g} it raises an alert.",
                line("slo.burn.sustained", by="objective", combine=MAX, of_leader=True, pair=pair),
            )
            for pair, windows, limit in (
                ("fast", "1 h and 5 min", 14.4),
                ("medium", "6 h and 30 min", 6),
                ("slow", "3 d and 6 h", 1),
            )
        ),
        "What consumes it": (
            panel("Requests failing", "The share of S3 requests that end in a 5xx.", _FAILED, unit=SHARE),
            panel(
                "Failed requests by node",
                "In the chosen time.",
                line("gateway.requests", read=Read.INCREASE, by="node", status="5.."),
                look=Look.BARS,
                empty="none",
            ),
        ),
    },
)
