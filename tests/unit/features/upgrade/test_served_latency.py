"""The canary is judged without its waits for clients, beside peers that cannot report those."""

from __future__ import annotations

from unittest.mock import Mock

from dwd.features.upgrade.cluster import LiveCluster
from dwd.runtime.observability.query import NODE, Query


async def test_work_duration_replaces_the_whole_duration_where_a_node_has_it() -> None:
    old = {"dwd.gateway.requests": 500, "dwd.gateway.request.duration": 9.0}
    nodes = {"old": old, "new": old | {"dwd.gateway.work.duration": 0.01}}

    async def ask(queries: tuple[Query, ...], *_rest: object) -> Mock:
        names = [query.metric for query in queries]
        answering = [node for node, values in nodes.items() if values.keys() >= set(names)]
        return Mock(
            results=[[Mock(labels={NODE: node}, last=nodes[node][name]) for node in answering] for name in names]
        )

    assessor = Mock(survey=Mock(clock=Mock(monotonic=lambda: 0)))
    cluster = LiveCluster(assessor=assessor, handing=Mock(), channels=Mock(), history=Mock(ask=ask))
    assert {served.node: served.seconds for served in await cluster.served(60)} == {"old": 9.0, "new": 0.01}
