"""/health/... and /metrics: for probes and scrapers, without a token. They say nothing of objects."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace

from dwd.api.rest.core.operations import TEXT, Answer, Content, Operation, Schema
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Endpoint, Exchange, Handler, json_reply
from dwd.api.rest.scrapes import Scrapes
from dwd.api.s3.exchange import Reply
from dwd.base.regions import Federation
from dwd.runtime.observability.health import CheckResult, Health, HealthReport

_SCRAPED = "Prometheus text, or OpenMetrics with exemplars where `Accept` prefers it. Compressed if gzip is accepted."
_REPORT: Schema = {
    "type": "object",
    "required": ["status", "reasons"],
    "properties": {
        "status": {"enum": ["pass", "fail"]},
        "reasons": {"type": "array", "items": TEXT, "description": "One sentence for each check that fails."},
    },
}
_WEIGHT: Schema = {
    "type": "object",
    "required": ["percent"],
    "properties": {"percent": {"type": "integer", "minimum": 0, "maximum": 100}},
}
_UPGRADED = "this region's clients are sent elsewhere for an upgrade; see `dwctl upgrade regions status`"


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


def region_probes(
    health: Health,
    federation: Callable[[], Federation | None],
    weight: Callable[[], Awaitable[int]],
    why_cut_off: Callable[[Federation], str],
) -> tuple[Endpoint, ...]:
    """Returns the probes for load balancers in front of several regions. `weight` is in percent.

    HAProxy's agent check reads only the first line of an answer. So the weight is also the reason phrase.
    """

    async def takes_clients(_exchange: Exchange) -> Reply:
        percent, known = await weight(), federation()
        elsewhere = "" if known is None else known.why_closed() or why_cut_off(known) or _why_elsewhere(known)
        region = CheckResult(name="region", reason=elsewhere or ("" if percent else _UPGRADED))
        return _reply(HealthReport(results=(*health.ready().results, region)))

    async def weigh(_exchange: Exchange) -> Reply:
        percent = await weight()
        return replace(json_reply({"percent": percent}), reason=f"{percent}%")

    share = Answer(
        "It also stands in the status line, like `200 25%`.", Content(schema=_WEIGHT, example={"percent": 25})
    )
    weighing = replace(
        _probe("weight", "Which share of its usual clients this region should get"), answers={200: share}
    )
    return (
        Endpoint(operation=_probe("region", "Whether this region should be sent clients"), handle=takes_clients),
        Endpoint(operation=weighing, handle=weigh),
    )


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
        return _reply(look())

    return answer


def _reply(found: HealthReport) -> Reply:
    document = {"status": "pass" if found.passed else "fail", "reasons": list(found.reasons)}
    return json_reply(document, status=200 if found.passed else 503)
