"""Rules about what clients send, and what they get."""

from dwd.features.alerting.core.conditions.anomaly import Anomaly
from dwd.features.alerting.core.conditions.limits import Is, Rate, Ratio
from dwd.features.alerting.core.conditions.signal import Signal, Unit
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import DAY, HOUR, MINUTE, WEEK, gain
from dwd.runtime.observability.query import NODE, Query, Read

_TRAFFIC = Query(metric="dwd.gateway.requests", read=Read.RATE, window_seconds=HOUR)
_COMMIT_TIME = Query(metric="dwd.raft.commit.duration", read=Read.MEAN, window_seconds=15 * MINUTE)

RULES = (
    Rule(
        name="RequestsFailing",
        condition=Ratio(
            part=gain("dwd.gateway.requests", NODE, seconds=5 * MINUTE, status="500|503"),
            whole=gain("dwd.gateway.requests", NODE, seconds=5 * MINUTE),
            comparison=Is.ABOVE,
            bound=0.05,
            whole_min=20,
            says="{value} of its S3 requests failed in the last 5 min",
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=2 * MINUTE,
        summary="S3 requests fail at {node}",
        meaning="The node answers many requests with a server error, or tells their senders to slow down.",
        impact="Its clients wait and try again. The rules on error budgets say when that gets urgent.",
        diagnosis="Ask what is wrong. The node's log has a line with the cause for each such request.",
        command="dwctl why cluster",
        mitigation="Remove the cause. If only this node fails, take it out of the load balancer.",
        runbook="docs/how-to/troubleshooting.md#find-out-what-happened",
    ),
    Rule(
        name="RequestsShed",
        condition=Rate(gain("dwd.gateway.shed", NODE, seconds=5 * MINUTE), 30, "It shed {value} requests"),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Node {node} sheds requests",
        meaning="More requests come than the node may serve at once, and some find no place in time.",
        impact="Clients get `SlowDown` and try again later.",
        diagnosis="See whether the clients are spread over all nodes, and what requests wait for.",
        command="dwctl top",
        mitigation="Spread the clients, give the node gateway workers, or add nodes.",
        runbook="docs/how-to/troubleshooting.md#find-what-is-slow",
    ),
    Rule(
        name="ConnectionsRefused",
        condition=Rate(
            gain("dwd.connections.refused", NODE, "listener", seconds=5 * MINUTE), 30, "It turned away {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="The {listener} port of {node} turns connections away",
        meaning="The listener is at its limit of connections, in all or from one address.",
        impact="Some clients cannot connect.",
        diagnosis="Compare the limits with the number of clients. Behind a proxy all of them have one address.",
        command="dwctl config show {node}",
        mitigation="Raise the limit, or stop the client that leaves its connections open.",
        runbook="docs/how-to/serve-s3.md#use-a-load-balancer",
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
        meaning="The last hour had far more or far fewer requests than the same hour of the last four weeks.",
        impact="A fall can mean that clients do not reach the cluster. A rise can be a client that runs wild.",
        diagnosis="See which operations and nodes differ.",
        command="dwctl top",
        mitigation="Ask the owners of the application. Nothing is to be done if the change is meant.",
        runbook="docs/how-to/monitoring.md#watch-a-cluster",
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
        meaning="Changes of metadata take far longer than at the same time on the last seven days.",
        impact="Every write waits for a commit, whatever its size.",
        diagnosis="Measure the disks and the links, and look for a node that differs from the others.",
        command="dwctl debug perf",
        mitigation="Mend that disk or link, or slow the background work that competes for it.",
        runbook="docs/how-to/troubleshooting.md#find-what-is-slow",
    ),
)
