"""The system tables on real daemons: the page of useful queries, nodes without a replica, scopes and splits."""

import re
import shlex
from collections.abc import Callable
from typing import Any

import pytest

from dwctl import manual
from tests.support.daemons.clients import Anywhere, bucket, catch_up
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.sql import call

PAGE = manual.read_markdown(manual.resolve_topic("query-the-system-tables"))


def rows(cluster: Cluster, text: str) -> Any:
    return cluster.dwctl("sql", text).good().json["rows"]


@pytest.mark.slow
def test_other_nodes_have_the_objects_and_a_reading_of_the_trail_is_recorded(cluster: Cluster) -> None:
    token = cluster.dwctl("token", "create", "tables", "--role", "auditor").good().json
    with bucket(cluster, "sql-tables") as name:
        for key in ("a/1", "a/2", "b"):
            Anywhere(cluster).put(name, key, b"four")
        catch_up(cluster)
        asked = {"sql": "SELECT prefix, sum(size) FROM objects WHERE bucket = ? GROUP BY ALL ORDER BY ALL"}
        answers = [
            call(cluster, node, token["secret"], "", asked | {"parameters": [name]}) for node in cluster.names[::5]
        ]
    inspected = "SELECT target FROM audit WHERE action = 'admin:QueryAudit' AND credential = ? LIMIT 1"
    asked_of_trail = {"sql": inspected, "parameters": [token["id"]]}
    recorded = until("the record", lambda: call(cluster, "n1", token["secret"], "", asked_of_trail)["rows"])
    cluster.dwctl("token", "revoke", token["id"], "--yes").good()

    assert [answer.get("rows", answer) for answer in answers] == [[["", 4], ["a/", 8]]] * 2
    assert recorded == [["audit"]]


@pytest.mark.campaign
def test_queries_of_the_page_run_and_scans_outlive_a_split_and_name_a_silent_node(
    make_cluster: Callable[..., Cluster],
) -> None:
    cluster = make_cluster(4)
    client, keys = Anywhere(cluster), [f"2019/{number:02}" for number in range(20)]
    client.call(lambda s3: s3.create_bucket(Bucket="photos"))
    for key in keys:
        client.call(lambda s3, key=key: s3.put_object(Bucket="photos", Key=key, Body=b"x", Tagging="keep=forever"))
    commands = re.findall(r"^\$ dwctl (.*)", PAGE.replace("\\\n", ""), re.MULTILINE)

    grown, _, kept, *_ = [cluster.dwctl(*shlex.split(command)).good().json for command in commands]

    assert (grown["rows"], len(kept["rows"])) == ([["photos", "2019/", 20]], 20)
    until(
        "metrics of every node",
        lambda: len(cluster.dwctl(*shlex.split(commands[-1])).good().json["rows"]) >= 4,
        seconds=120,
    )

    cluster.dwctl("shard", "split", "1", "--at", "photos/2019/10", "--yes").good()
    token = cluster.dwctl("token", "create", "tables", "--role", "auditor").good().json["secret"]
    catch_up(cluster)
    for node in cluster.names:
        found = call(cluster, node, token, "", {"sql": "SELECT key FROM object_versions WHERE bucket = 'photos'"})
        assert found.get("rows", found) == [[key] for key in keys]

    cluster.act("stop", "n4")
    assert cluster.dwctl("sql", "SELECT count(*) FROM ledger").json["error"]["code"] == "sql.node_silent"
    assert rows(cluster, "SELECT count(*) >= 0 FROM ledger WHERE node <> 'n4'") == [[True]]
