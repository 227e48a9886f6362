"""Rules about client traffic, errors and latency."""

from dwd.features.alerting.core.conditions.anomaly import Anomaly
from dwd.features.alerting.core.conditions.limits import Is, Rate, Ratio
from dwd.features.alerting.core.conditions.signal import Signal, Unit
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import DAY, HOUR, MINUTE, WEEK, increase
from dwd.runtime.observability.query import NODE, Query, Read

_TRAFFIC = Query(metric="dwd.gateway.requests", read=Read.RATE, window_seconds=HOUR)
_COMMIT_TIME = Query(metric="dwd.raft.commit.duration", read=Read.MEAN, window_seconds=15 * MINUTE)

RULES = (
    Rule(
        name="RequestsFailing",
        condition=Ratio(
            part=increase("dwd.gateway.requests", NODE, seconds=5 * MINUTE, status="500|503"),
            whole=increase("dwd.gateway.requests", NODE, seconds=5 * MINUTE),
            comparison=Is.ABOVE,
            bound=0.05,
            whole_min=20,
            says="{value} of the node's S3 requests failed in the last 5 min",
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=2 * MINUTE,
        summary="High S3 error rate on {node}",
        meaning="The node is responding to many requests with a server error or `SlowDown`.",
        impact="Clients back off and retry. The error budget alerts fire if this becomes urgent.",
        diagnosis="Run the command below. The node's log shows the cause of each failed request.",
        command="dwctl why cluster",
        mitigation="Fix the cause. If only this node is affected, remove it from the load balancer.",
        runbook="docs/troubleshooting.md#find-out-what-happened",
    ),
    Rule(
        name="RequestsShed",
        condition=Rate(increase("dwd.gateway.shed", NODE, seconds=5 * MINUTE), 30, "The node shed {value} requests"),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Node {node} is overloaded and shedding requests",
        meaning="The node has reached its limit of concurrent requests, and some requests time out in the queue.",
        impact="Clients receive `SlowDown` and retry later.",
        diagnosis="Check whether clients are spread across all nodes, and what requests are waiting for.",
        command="dwctl top",
        mitigation="Spread the clients across nodes, add gateway workers, or add nodes.",
        runbook="docs/troubleshooting.md#find-what-is-slow",
    ),
    Rule(
        name="ConnectionsRefused",
        condition=Rate(
            increase("dwd.connections.refused", NODE, "listener", seconds=5 * MINUTE),
            30,
            "{value} connections were rejected",
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="The {listener} listener on {node} is rejecting connections",
        meaning="The listener has reached its total or per-address connection limit.",
        impact="Some clients cannot connect.",
        diagnosis="Compare the limits with the number of clients. All clients behind a proxy share one address.",
        command="dwctl config show {node}",
        mitigation="Raise the limit, or stop the client that is leaking connections.",
        runbook="docs/s3.md#use-a-load-balancer",
    ),
    Rule(
        name="TrafficUnusual",
        condition=Anomaly(
            signal=Signal(query=_TRAFFIC, unit=Unit.PER_SECOND), season_seconds=WEEK, seasons=4, z=6, spread_min=2
        ),
        severity=Severity.INFO,
        for_seconds=30 * MINUTE,
        clear_seconds=30 * MINUTE,
        summary="S3 traffic is unusual for this hour of the week",
        meaning="The request rate in the last hour was far above or below the same hour in the last four weeks.",
        impact="A drop can mean that clients cannot reach the cluster. A spike can mean a runaway client.",
        diagnosis="Check which operations and nodes have changed.",
        command="dwctl top",
        mitigation="Contact the application owners. No action is needed if the change is expected.",
        runbook="docs/monitoring.md#watch-a-cluster",
    ),
    Rule(
        name="CommitsUnusuallySlow",
        condition=Anomaly(
            signal=Signal(query=_COMMIT_TIME, unit=Unit.SECONDS),
            season_seconds=DAY,
            seasons=7,
            z=6,
            spread_min=0.005,
            rises_only=True,
        ),
        severity=Severity.INFO,
        for_seconds=30 * MINUTE,
        clear_seconds=30 * MINUTE,
        summary="Commits are unusually slow for this time of day",
        meaning="Metadata commits are taking much longer than at the same time on the last seven days.",
        impact="All writes are slower, because each one waits for a commit regardless of its size.",
        diagnosis="Benchmark the disks and the network, and look for a node that is slower than the others.",
        command="dwctl debug perf",
        mitigation="Fix the disk or network link, or throttle the background work that competes for it.",
        runbook="docs/troubleshooting.md#find-what-is-slow",
    ),
)
