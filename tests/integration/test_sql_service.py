"""Queries through dwctl and REST on the shared cluster: what other nodes, the trail and the events learn of them."""

from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.support.daemons.clients import catch_up
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.sql import call

ENDLESS = "select sum(hash(range)) from range(1000000000000)"


@pytest.fixture
def tokens(cluster: Cluster) -> Iterator[list[dict[str, Any]]]:
    """An auditor's and a backup operator's."""
    made = [cluster.dwctl("token", "create", "sql", "--role", role).good().json for role in ("auditor", "backup")]
    catch_up(cluster)
    yield made
    for token in made:
        cluster.dwctl("token", "revoke", token["id"], "--yes")


def test_query_is_seen_cancelled_and_audited_from_other_nodes(cluster: Cluster, tokens: list[dict[str, Any]]) -> None:
    auditor, backup = (token["secret"] for token in tokens)
    with ThreadPoolExecutor(1) as pool:

        def begin() -> tuple[Future[Any], dict[str, Any]]:
            asking = pool.submit(call, cluster, "n1", auditor, "", {"sql": ENDLESS})
            return asking, until("the query", lambda: call(cluster, "n2", auditor, "/queries")["queries"])[0]

        asking, query = begin()
        assert (query["node"], query["shape"]) == ("n1", "select sum(hash(range)) from range(?)")
        assert call(cluster, "n2", backup, "/queries")["queries"] == []
        assert call(cluster, "n2", backup, f"/queries/{query['id']}:cancel", {})["code"] == "sql.no_such_query"
        assert call(cluster, "n2", auditor, f"/queries/{query['id']}:cancel", {})["state"] == "cancelled"
        assert asking.result()["fields"] == {"sqlstate": "57014"}

        asking, _ = begin()
        cluster.dwctl("token", "revoke", tokens[0]["id"], "--yes").good()
        assert asking.result()["code"] == "rest.revoked_token"

    found = cluster.dwctl("sql", "select $n + 1 as n, 'hunter2' as s", "-p", "n:int=41").good().json
    assert found["rows"] == [[42, "hunter2"]]

    def recorded() -> str:
        records = cluster.dwctl("audit", "query", "--action", "sql:Query", "--since", "5m", "--limit", "1000").out
        return records if found["summary"]["id"] in records else ""

    assert "hunter2" not in until("the record", recorded) + "".join(map(cluster.log, cluster.names))


@pytest.mark.campaign
def test_injection_alerts_and_charges_survive_a_restart(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(1)
    refused = cluster.dwctl("sql", "select 1 where 'hunter2' = '' or 1=1 --'")
    assert (refused.code, refused.json["error"]["code"]) == (7, "sql.injection")
    assert cluster.dwctl("sql", "history", "--suspicious").good().json["queries"][-1]["state"] == "refused"
    assert "hunter2" not in cluster.log("n1")
    asking = ("security", "events", "--detector", "sql_injection")
    assert len(until("the finding", lambda: cluster.dwctl(*asking).good().json["events"])) == 1
    until("the event", lambda: "sql.suspicious" in cluster.dwctl("events").out)
    until("the alert", lambda: "SqlInjectionSeen" in cluster.dwctl("alert", "list").out)
    cluster.dwctl("sql", "select 1").good()
    before = cluster.dwctl("sql", "usage", "--days", "2").good().json["charges"]
    cluster.act("stop", "n1")
    cluster.act("start", "n1")
    assert cluster.dwctl("sql", "usage", "--days", "2").good().json["charges"] == before
    assert sum(charge["queries"] for charge in before) == 2


@pytest.mark.campaign
def test_confined_operator_asks_and_sees_only_their_own(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    cluster = make_cluster(1)
    cluster.dwctl("operator", "add", "ann", "--bucket", "ours", "-o", str(tmp_path / "ann")).good()
    as_ann = ("--context", str(tmp_path / "ann" / "cluster.json"))
    cluster.dwctl("sql", "select 1").good()
    cluster.dwctl("sql", "select 2", *as_ann).good()
    for verb, listed in (("history", "queries"), ("usage", "charges")):
        assert [one["user"] for one in cluster.dwctl("sql", verb, *as_ann).good().json[listed]] == ["operator/ann"]
    assert not cluster.dwctl("sql", "history", "--user", "operator/operator", *as_ann).good().json["queries"]


@pytest.mark.campaign
def test_hundred_queries_at_once_are_answered_or_told_busy(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(1)
    token = cluster.dwctl("token", "create", "sql", "--role", "reader", "--user", "admin").good().json["secret"]
    with ThreadPoolExecutor(50) as pool:  # one address may have 64 connections
        answers = list(
            pool.map(lambda n: call(cluster, "n1", token, "", {"sql": "select ?", "parameters": [n]}), range(100))
        )
    assert all(one.get("rows") == [[n]] or one["code"] == "sql.busy" for n, one in enumerate(answers))
    assert any("rows" in one for one in answers)
