"""The examples of docs/sql.md#secure-patterns-for-sql, run as they are written, with an awkward value."""

import re
from typing import Any
from urllib.error import HTTPError

import psycopg

from dwctl import manual
from tests.support.daemons.harness import Cluster, until

PAGE = manual.read_markdown(manual.resolve_topic("secure-patterns-for-sql"))
# It breaks a text that it is pasted into, and raises no alert on the shared cluster.
WHO = "O'Brien \" $who ? %s"


def test_the_examples_keep_a_value_a_value(cluster: Cluster) -> None:
    examples: dict[str, Any] = {}
    exec("".join(re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)), examples)
    node, key = cluster.node("n1"), cluster.document["s3"]

    (query,) = re.findall(r"\$ dwctl sql '(.*?)'", PAGE)
    assert cluster.dwctl("sql", query, "-p", f"who={WHO}", "-p", "n:int=41").good().json["rows"] == [[WHO, 42]]

    host, port = node["sql"].split(":")
    with psycopg.connect(
        host=host, port=port, dbname="dwd", user=key["access_key"], password=key["secret_key"]
    ) as link:
        assert examples["greet_over_postgres"](link, WHO) == [(f"Hello, {WHO}",)]

    def greeted() -> Any:
        try:
            return examples["greet"](f"http://{node['admin']}/api/v1", token, WHO)
        except HTTPError as error:  # the node may not know the token yet
            error.close()
            return None

    token = cluster.dwctl("token", "create", "patterns", "--role", "auditor").good().json["secret"]
    try:
        assert until("the answer", greeted) == [[f"Hello, {WHO}"]]
    finally:
        cluster.dwctl("token", "revoke", token.split("_")[1], "--yes")
