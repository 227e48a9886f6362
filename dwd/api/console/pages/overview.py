"""The overview page, which shows problems and next steps, traffic, capacity, redundancy and SLO error budgets.

Its data comes only from the nodes' memory and recorded history. So leaving the page open does not wake idle metadata
shards, whose Raft groups have paused their heartbeats.
"""

import asyncio
from collections.abc import Sequence
from typing import Any

from dwd.api.console.graph import Graph, Line
from dwd.api.console.history import SPANS, parse_time_range, query_history
from dwd.api.console.options import ROOT
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Values, View
from dwd.base.errors import DwError
from dwd.base.trends import SAMPLES_MIN, decline_per_second
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS
from dwd.cluster.decommission.core.facts import sum_spaces
from dwd.cluster.decommission.rpc.node_reports import decode_space, identify_file_system

LISTED_MAX = 5
EVENTS_MAX = 6
TREND_SECONDS = 7 * DAY_SECONDS
FORECAST_SECONDS_MAX = 3 * 365 * DAY_SECONDS
"""The horizon of the forecast of when the cluster will be full. One week of data cannot support a longer one."""

_REQUESTS = {"metric": "dwd.gateway.requests", "read": "rate"}
_FAILED = {**_REQUESTS, "where": [{"label": "status", "match": "=~", "value": "5.."}]}
_REFUSED = {**_REQUESTS, "where": [{"label": "status", "match": "=~", "value": "4.."}]}
_P99 = {"metric": "dwd.gateway.request.duration", "read": "quantile", "quantile": 0.99}
_P50 = {**_P99, "quantile": 0.5}
_RECEIVED = {"metric": "dwd.gateway.received", "read": "rate"}
_SENT = {"metric": "dwd.gateway.sent", "read": "rate"}
_AVAILABLE = {"metric": "dwd.devices.available", "read": "mean", "by": ["node"]}


async def _load_page(view: View) -> Values:
    return {"span": parse_time_range(view), "spans": SPANS}


async def _load_problems(view: View) -> Values:
    """Loads the alerts, and the explanation that `dwctl why cluster` gives.

    That explanation is available before any alert fires, and even while the cluster has no quorum.
    """
    status, listed = await asyncio.gather(view.read("Admin/ClusterStatus"), _try_read(view, "Alerts/ListAlerts"))
    why = await _try_read(view, "Jobs/Explain", id="cluster") if status.health != "healthy" else None
    alerts = [alert for alert in listed.alerts if alert.state != "pending"] if listed else []
    alerts.sort(key=lambda alert: bool(alert.muted_by) or alert.state != "firing")
    return {
        "status": status,
        "alerts": alerts[:LISTED_MAX],
        "more_alerts": len(alerts[LISTED_MAX:]),
        "alerts_known": listed is not None,
        "steps": [reason for reason in why.reasons if reason.next][:LISTED_MAX] if why else [],
        "reasons": list(status.reasons),
    }


async def _try_read(view: View, method: str, **fields: object) -> Any:
    try:
        return await view.read(method, **fields)
    except DwError:
        return None


async def _load_headline_metrics(view: View) -> Values:
    status, now = await asyncio.gather(
        view.read("Admin/ClusterStatus"), query_history(view, (_REQUESTS, _FAILED, _P99), 0)
    )
    requests, failed, p99 = (now.values(query)[-1] for query in range(3))
    return {
        "status": status,
        "up": sum(node.state == "up" for node in status.nodes),
        "requests": requests or 0.0,
        "failed": (failed or 0.0) / requests if requests else None,
        "p99": p99,
    }


async def _load_traffic(view: View) -> Values:
    queries = _REQUESTS, _REFUSED, _FAILED, _P50, _P99, _RECEIVED, _SENT
    past = await query_history(view, queries, SPANS[parse_time_range(view)])
    totals, refused, failed, p50, p99, received, sent = map(past.values, range(len(queries)))
    requests = (
        Line(label="all", values=totals),
        Line(label="4xx", values=_fill_zeros(refused, totals), tone="warn"),
        Line(label="5xx", values=_fill_zeros(failed, totals), tone="bad"),
    )
    latency = Line(label="p99", values=p99), Line(label="p50", values=p50)
    throughput = Line(label="in", values=received), Line(label="out", values=sent)
    return {
        "requests": Graph(unix_ms=past.unix_ms, lines=requests, unit="/s"),
        "latency": Graph(unix_ms=past.unix_ms, lines=latency, unit="s"),
        "throughput": Graph(unix_ms=past.unix_ms, lines=throughput, unit="B/s"),
        "unreachable": past.unreachable,
    }


def _fill_zeros(errors: Sequence[float | None], totals: Sequence[float | None]) -> list[float | None]:
    """Fills gaps in `errors` with 0 wherever `totals` has a value. An error counter is absent until the first error."""
    return [None if total is None else part or 0.0 for part, total in zip(errors, totals, strict=True)]


async def _load_capacity(view: View) -> Values:
    """Loads the capacity and its forecast. Trends are computed per node, so an outage does not distort them."""
    status, past = await asyncio.gather(
        view.read("Admin/ClusterStatus"), query_history(view, (_AVAILABLE,), TREND_SECONDS, HOUR_SECONDS)
    )
    serving = [device for device in status.devices if device.state not in {"lost", "retired"}]
    devices = [device for device in serving if device.total_bytes]
    file_systems = {identify_file_system(device): device for device in devices}.values()
    space = sum_spaces(list(map(decode_space, devices)))
    total, free = space.total, space.free
    fullest = min(
        devices, key=lambda device: (device.free_bytes + device.trash_bytes) / device.total_bytes, default=None
    )
    sharers = {device.node for device in devices} - {device.node for device in file_systems}
    repeated = {node.name for node in status.nodes if node.id in sharers}
    trends = [
        decline_per_second(values, HOUR_SECONDS) for node, values in past.series(0).items() if node not in repeated
    ]
    falls = [fall for fall in trends if fall is not None]
    fall = sum(falls) if falls else None
    full_in = free / fall if fall is not None and fall > 0 and free / fall <= FORECAST_SECONDS_MAX else None
    return {
        "total": total,
        "free": free,
        "usable": status.usable_capacity,
        "untold": len(serving) - len(devices),
        "fullest": fullest,
        "fullest_node": next((node.name for node in status.nodes if fullest and node.id == fullest.node), ""),
        "daily": None if fall is None else round(fall * DAY_SECONDS),
        "full_in": full_in,
        "full_at": 0 if full_in is None else view.clock.unix_ms() + round(full_in * 1_000),
        "hours_needed": SAMPLES_MIN,
    }


async def _load_heal_status(view: View) -> Values:
    return {"heal": await view.read("Healing/HealStatus")}


async def _load_budgets(view: View) -> Values:
    status = await view.read("Slos/GetSloStatus")
    known = sorted((slo for slo in status.objectives if slo.HasField("budget_left")), key=lambda slo: slo.budget_left)
    return {"objectives": known[:LISTED_MAX]}


async def _load_events(view: View) -> Values:
    return {"events": (await view.read("Events/ListEvents", latest=True, limit=EVENTS_MAX)).events[::-1]}


async def acknowledge(view: View, form: Arguments) -> Done:
    await view.call("Alerts/AcknowledgeAlerts", ids=[form["id"]], comment=form["comment"])
    return Done(message=f"Alert {form['id']} is acknowledged and will not escalate further.")


PAGES = (
    Page(
        path=ROOT,
        title="Overview",
        template="overview.html",
        section=Section.WATCH,
        query=("span",),
        load=_load_page,
        parts=(
            Part(name="attention", load=_load_problems),
            Part(name="figures", load=_load_headline_metrics, seconds=10),
            Part(name="traffic", load=_load_traffic, seconds=30),
            Part(name="capacity", load=_load_capacity, seconds=60),
            Part(name="exposure", load=_load_heal_status, seconds=10),
            Part(name="budgets", load=_load_budgets, seconds=10),
            Part(name="events", load=_load_events, seconds=10),
        ),
        actions={"acknowledge": acknowledge},
    ),
)
