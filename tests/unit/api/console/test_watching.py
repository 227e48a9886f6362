"""What Overview and Topology make of answers that a young and small cluster never gives."""

import re
from typing import Any

import pytest

from dwd.api.console.formats import percent
from dwd.api.console.frame import Frame
from dwd.api.console.page import Arguments, Page, View
from dwd.api.console.pages import overview, topology
from dwd.api.console.rendering import Renderer
from dwd.base.errors import Unavailable
from dwd.base.units import GIB
from dwd.meta.core.control.rows import Role
from dwd.pb.admin.v1 import admin_pb2, alerts_pb2, jobs_pb2, metrics_pb2, topology_pb2
from tests.support.fakes.manual_clock import ManualClock

HOUR_MS = 3_600_000
FRAME = Frame(Renderer(), [])


class Answers(dict[str, Any]):
    """Stands for the admin API. A method without an answer is unavailable."""

    async def look(self, peer: object, role: Role, method: str, fields: object) -> Any:
        if method not in self:
            raise Unavailable("meta.unavailable", "no quorum")
        return self[method]


async def shown(page: Page, name: str, answers: dict[str, Any]) -> str:
    anybody: Any = None
    api: Any = Answers(answers)
    view = View(api=api, clock=ManualClock(), peer=anybody, role=Role.ADMIN, path=page.path, arguments=Arguments())
    html = await FRAME.render_part(page, next(one for one in page.parts if one.name == name), view)
    return " ".join(re.sub(r"<[^>]+>", " ", html).split())


def free_space(*nodes: dict[int, int]) -> metrics_pb2.QueryMetricsReply:
    """Each node's GiB, by the hour."""
    series = [
        {"labels": {"node": f"n{at}"}, "points": [{"unix_ms": h * HOUR_MS, "value": v * GIB} for h, v in one.items()]}
        for at, one in enumerate(nodes)
    ]
    return metrics_pb2.QueryMetricsReply(results=[{"series": series}], end_unix_ms=48 * HOUR_MS, step_seconds=3_600)


@pytest.mark.parametrize(
    ("nodes", "said"),
    [
        ([{h: 500 - h for h in range(49)}] * 2, "48 GiB per day over the last week Forecast full in 10 days"),
        ([dict.fromkeys(range(49), 240), dict.fromkeys(range(30), 240)], "not full within three years"),
        ([{h: 500 - h for h in range(5)}], "needs 24 hours of history"),
    ],
)
async def test_capacity_is_forecast_from_the_trend_of_each_node(nodes: list[dict[int, int]], said: str) -> None:
    status = admin_pb2.ClusterStatusReply(devices=[{"total_bytes": 1_000 * GIB, "free_bytes": 480 * GIB}])
    answers = {"Admin/ClusterStatus": status, "Metrics/QueryMetrics": free_space(*nodes)}
    assert said in await shown(overview.PAGES[0], "capacity", answers)


async def test_first_step_is_that_of_the_worst_alert_that_nobody_has_taken() -> None:
    alerts = [
        {"summary": "Taken", "severity": "critical", "state": "acknowledged", "command": "dwctl why n1"},
        {"summary": "Early", "severity": "critical", "state": "pending", "command": "dwctl why n2"},
        {"summary": "Open", "severity": "warning", "state": "firing", "command": "dwctl why n3"},
    ]
    answers = {
        "Admin/ClusterStatus": admin_pb2.ClusterStatusReply(health="degraded"),
        "Alerts/ListAlerts": alerts_pb2.ListAlertsReply(alerts=alerts),
        "Jobs/Explain": jobs_pb2.ExplainReply(reasons=[{"about": "n4", "next": "dwctl why n4"}]),
    }
    assert "Do this first dwctl why n3" in await shown(overview.PAGES[0], "attention", answers)
    answers["Admin/ClusterStatus"] = admin_pb2.ClusterStatusReply(health="unavailable")
    text = await shown(overview.PAGES[0], "attention", answers)
    assert ("Do this first dwctl why n4" in text, text.count("Do this first")) == (True, 1), "the alerts may be stale"
    del answers["Alerts/ListAlerts"]
    assert "Do this first dwctl why n4" in await shown(overview.PAGES[0], "attention", answers)
    answers["Admin/ClusterStatus"] = admin_pb2.ClusterStatusReply(health="healthy")
    text = await shown(overview.PAGES[0], "attention", answers)
    assert ("No alerts are firing" in text, "Could not load alerts" in text) == (False, True)


async def test_map_names_the_worst_loss_among_what_still_stands() -> None:
    safe, tight = {"fragments_spare": 2, "votes_spare": 1}, {"fragments_spare": 0, "votes_spare": 1}
    fatal = {"fragments_spare": -1, "unreadable": ["rs-4-2"], "groups_stopped": 2}
    rows = [
        ("region", "eu", 0, "degraded", fatal),
        ("zone", "z1", 1, "degraded", fatal),
        ("rack", "r1", 2, "degraded", tight),
        ("node", "n1", 3, "up", safe),
        ("node", "n2", 3, "down", fatal),
        ("zone", "z2", 1, "up", tight),
        ("node", "n3", 2, "up", tight),
    ]
    domains = [dict(zip(("level", "name", "depth", "health", "if_lost"), row, strict=True)) for row in rows]
    tree = topology_pb2.ShowTreeReply(domains=domains)
    answers = {"Admin/ClusterStatus": admin_pb2.ClusterStatusReply(), "Topology/ShowTree": tree}
    text = await shown(topology.PAGES[0], "domains", answers)
    assert "One more zone Data unreadable, 2 shards down if it is z1" in text
    assert "One more node Safe, no margin left if it is n3" in text
    assert re.search(r"Rack r1 .* n1 up If lost: safe, 1 to spare .* n2 down dwctl why node/n2 .* Zone z2 n3 up", text)


def test_share_is_never_rounded_up_to_all() -> None:
    assert [percent(share, 1)[:-2] for share in (0.99999, 1.0, 0.5)] == ["99.9", "100.0", "50.0"]
