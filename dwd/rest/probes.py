"""/health/... and /metrics: for probes and scrapers, without a token. They say nothing of objects."""

from __future__ import annotations

from collections.abc import Callable

from dwd.base.regions import Federation
from dwd.gateway.exchange import Reply
from dwd.observability.health import CheckResult, Health, HealthReport
from dwd.rest.core.operations import TEXT, Answer, Content, Operation, Schema
from dwd.rest.core.routing import Template
from dwd.rest.exchange import Endpoint, Exchange, Handler, json_reply
from dwd.rest.scrapes import Scrapes

_SCRAPED = "Prometheus text, or OpenMetrics with exemplars where `Accept` prefers it. Compressed if gzip is accepted."
_REPORT: Schema = {
    "type": "object",
    "required": ["status", "reasons"],
    "properties": {
        "status": {"enum": ["pass", "fail"]},
        "reasons": {"type": "array", "items": TEXT, "description": "One sentence for each check that fails."},
    },
}


def probes(health: Health) -> tuple[Endpoint, ...]:
    return (
        Endpoint(operation=_probe("live", "Whether this process can do its work"), handle=_report(health.live)),
        Endpoint(
            operation=_probe("started", "Whether this node has reached its cluster"), handle=_report(health.started)
        ),
        Endpoint(operation=_probe("ready", "Whether this node should be sent requests"), handle=_report(health.ready)),
        Endpoint(
            operation=Operation(
                name="metrics",
                method="GET",
                path=Template("/metrics"),
                tag="health",
                summary="All metrics of this node, for Prometheus",
                answers={200: Answer(_SCRAPED, Content(media_type="text/plain", schema=TEXT))},
            ),
            handle=Scrapes().answer,
        ),
    )


def region_probe(health: Health, federation: Callable[[], Federation | None]) -> Endpoint:
    """Returns the probe for load balancers in front of several regions. Outside of a federation it is /health/ready."""

    def look() -> HealthReport:
        known = federation()
        elsewhere = "" if known is None else known.why_closed() or _why_elsewhere(known)
        region = CheckResult(name="region", reason=elsewhere)
        return HealthReport(results=(*health.ready().results, region))

    return Endpoint(operation=_probe("region", "Whether this region should be sent clients"), handle=_report(look))


def _why_elsewhere(federation: Federation) -> str:
    own = federation.own
    if own.seeding:
        return f"region {own.name} is not seeded yet; `dwctl region seed` follows that"
    if not own.successor or not (successor := federation.charter.numbered(own.successor)).takes_writes:
        return ""
    return f"region {own.name} is a secondary; its clients go to region {successor.name}"


def _probe(name: str, summary: str) -> Operation:
    content = Content(schema=_REPORT, example={"status": "pass", "reasons": []})
    return Operation(
        name=f"health_{name}",
        method="GET",
        path=Template(f"/health/{name}"),
        tag="health",
        summary=summary,
        answers={200: Answer("It can.", content), 503: Answer("It cannot, and why.", content)},
    )


def _report(look: Callable[[], HealthReport]) -> Handler:
    async def answer(_exchange: Exchange) -> Reply:
        found = look()
        document = {"status": "pass" if found.passed else "fail", "reasons": list(found.reasons)}
        return json_reply(document, status=200 if found.passed else 503)

    return answer
