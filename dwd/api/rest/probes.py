"""Serves /health/... and /metrics for monitoring. These paths need no token and reveal nothing about objects."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

from dwd.api.rest.core.operations import TEXT, Answer, Content, Operation, Schema
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Endpoint, Exchange, Handler, json_reply
from dwd.api.rest.scrapes import Scrapes
from dwd.api.s3.exchange import Reply
from dwd.base.regions import Federation, RegionState
from dwd.runtime.observability.health import CheckResult, Health, HealthReport

_SCRAPED = (
    "Prometheus text format, or OpenMetrics with exemplars if `Accept` prefers it. Compressed if the client "
    "accepts gzip."
)
_REPORT: Schema = {
    "type": "object",
    "required": ["status", "reasons"],
    "properties": {
        "status": {"enum": ["pass", "fail"]},
        "reasons": {"type": "array", "items": TEXT, "description": "One message per failed check."},
    },
}
_WEIGHT: Schema = {
    "type": "object",
    "required": ["percent"],
    "properties": {"percent": {"type": "integer", "minimum": 0, "maximum": 100}},
}
_UPGRADED = "this region's clients are redirected during an upgrade; see `dwctl upgrade regions status`"


def build_probe_endpoints(health: Health) -> tuple[Endpoint, ...]:
    return (
        Endpoint(
            operation=_declare_probe("live", "Check whether this process is healthy"), handle=_make_handler(health.live)
        ),
        Endpoint(
            operation=_declare_probe("started", "Check whether this node has connected to its cluster"),
            handle=_make_handler(health.check_startup),
        ),
        Endpoint(
            operation=_declare_probe("ready", "Check whether this node is ready for requests"),
            handle=_make_handler(health.check_readiness),
        ),
        Endpoint(
            operation=Operation(
                name="metrics",
                method="GET",
                path=Template("/metrics"),
                tag="health",
                summary="Get this node's metrics for Prometheus",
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
    """Returns the health endpoints for load balancers in front of several regions.

    `weight` returns the percentage of its normal traffic that this region should receive. The weight is repeated in the
    HTTP reason phrase, because HAProxy's agent check reads only the first line of a response.
    """

    async def serve_region_probe(_exchange: Exchange) -> Reply:
        percent, current = await weight(), federation()
        elsewhere = (
            ""
            if current is None
            else current.explain_write_refusal() or why_cut_off(current) or _explain_redirect(current)
        )
        region = CheckResult(name="region", reason=elsewhere or ("" if percent else _UPGRADED))
        return _build_reply(HealthReport(results=(*health.check_readiness().results, region)))

    async def serve_weight(_exchange: Exchange) -> Reply:
        percent = await weight()
        return replace(json_reply({"percent": percent}), reason=f"{percent}%")

    share = Answer(
        "The weight. It also appears in the status line, such as `200 25%`.",
        Content(schema=_WEIGHT, example={"percent": 25}),
    )
    weighing = replace(
        _declare_probe("weight", "Get the percentage of its normal traffic that this region should receive"),
        answers={200: share},
    )
    return (
        Endpoint(
            operation=_declare_probe("region", "Check whether this region should receive clients"),
            handle=serve_region_probe,
        ),
        Endpoint(operation=weighing, handle=serve_weight),
    )


def build_fallback_probe(
    health: Health, federation: Callable[[], Federation | None], why_behind: Callable[[Federation], str]
) -> Endpoint:
    """Returns the endpoint that load balancers check while no region passes /health/region."""

    def explain(current: Federation) -> str:
        if current.own.witness or current.own.state in {RegionState.FENCED, RegionState.REMOVED}:
            return current.explain_write_refusal()
        return _explain_redirect(current) if current.own.seeding else why_behind(current)

    def check() -> HealthReport:
        current = federation()
        region = CheckResult(name="region", reason="" if current is None else explain(current))
        return HealthReport(results=(*health.check_readiness().results, region))

    summary = "Check whether this region may receive clients while no other region does"
    return Endpoint(operation=_declare_probe("fallback", summary), handle=_make_handler(check))


def is_open_to_clients(federation: Federation) -> bool:
    """Returns whether the federation config lets this region pass /health/region."""
    return not (federation.explain_write_refusal() or _explain_redirect(federation))


def _explain_redirect(federation: Federation) -> str:
    own = federation.own
    if own.seeding:
        return f"region {own.name} is not seeded yet; run `dwctl region seed` to watch progress"
    if not own.successor or not (successor := federation.charter.region_by_number(own.successor)).takes_writes:
        return ""
    return f"region {own.name} is a secondary; its clients go to region {successor.name}"


def _declare_probe(name: str, summary: str) -> Operation:
    content = Content(schema=_REPORT, example={"status": "pass", "reasons": []})
    return Operation(
        name=f"health_{name}",
        method="GET",
        path=Template(f"/health/{name}"),
        tag="health",
        summary=summary,
        answers={
            200: Answer("The check passed.", content),
            503: Answer("The check failed. The body lists the reasons.", content),
        },
    )


def _make_handler(check: Callable[[], HealthReport]) -> Handler:
    async def serve_probe(_exchange: Exchange) -> Reply:
        return _build_reply(check())

    return serve_probe


def _build_reply(report: HealthReport) -> Reply:
    document = {"status": "pass" if report.passed else "fail", "reasons": list(report.reasons)}
    return json_reply(document, status=200 if report.passed else 503)
