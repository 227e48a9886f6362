"""Queries in clusters of their own: a node dies under them, and a bucket is under HIPAA."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from random import Random  # noqa: TID251 - contents, not decisions of the daemon

import pyarrow as pa
import pytest

from dwctl.dev.layout import DevFolder
from dwctl.dev.tls import ensure_s3_certificate
from tests.integration.sql_doors import Door, Footprint, Grpc, Postgres, Refused, Rest, ask, outcome, state_of
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster, until
from tests.support.fakes.lying_files import parquet

pytestmark = pytest.mark.campaign
MakeCluster = Callable[..., Cluster]
FILES, ROWS = 8, 4_000


def doors_of(cluster: Cluster) -> dict[str, Door]:
    """Returns the doors of n1, for the operator and for the user of a development cluster."""
    keys, node = cluster.document["s3"], cluster.node("n1")
    (user,) = (one["name"] for one in cluster.dwctl("user", "list").good().json["users"])
    token = cluster.dwctl("token", "create", "reader", "--role", "reader", "--user", user).good().json["secret"]
    return {
        "grpc": Grpc(cluster.root / "cluster.json", node["grpc"]),
        "rest": Rest(node["admin"], token),
        "postgres": Postgres(node["sql"], (keys["access_key"], keys["secret_key"])),
    }


def test_a_query_is_right_or_fails_when_nodes_with_its_fragments_die(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(3, options=("--sql",))
    cluster.dwctl("settings", "set", "sql.timeout=5m", "sql.user_slots=4", "sql.cache=0").good()
    s3, random = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"]), Random(0)
    cluster.dwctl("bucket", "create", "lake", "--profile", "rs-2-1").good()  # so that no node holds a whole copy
    texts = [random.randbytes(1_000).hex() for _ in range(FILES * ROWS)]
    for part in range(FILES):
        table = pa.table({"text": texts[part * ROWS : (part + 1) * ROWS]})
        s3.put_object(Bucket="lake", Key=f"{part}.parquet", Body=parquet(table, row_group_size=500))
    doors, everything = doors_of(cluster), "from read('lake/*.parquet')"
    assert ask(doors["grpc"], "select 1") == [["1"]]
    footprint = Footprint(cluster)

    for victim, door in zip(("n2", "n3", "n2"), doors.values(), strict=True):
        with door.send(everything) as rows:
            first = next(rows)  # the rest is far more than the buffers on its way hold
            cluster.act("kill", victim)
            assert sorted(text for (text,) in (first, *rows)) == sorted(texts)
        cluster.act("start", victim)
        cluster.wait_healthy()

    with doors["postgres"].send(everything) as rows:
        next(rows)
        cluster.act("kill", "n2", "n3")
        assert state_of(outcome(rows)) in {"58000", "57014"}
    footprint.wait_clean()
    cluster.start_all(["n2", "n3"])
    cluster.wait_healthy()
    assert ask(doors["rest"], f"select count(text) {everything}") == [[str(len(texts))]]


def test_a_bucket_under_hipaa_gives_to_sql_only_what_it_gives_to_s3(make_cluster: MakeCluster, tmp_path: Path) -> None:
    ensure_s3_certificate(DevFolder(root=tmp_path / "own"))
    cluster = make_cluster(1, options=("--sql",))
    keys, dwctl, doors = cluster.document["s3"], cluster.dwctl, doors_of(cluster)
    dwctl("settings", "set", "sql.watch.failures=off").good()
    dwctl("bucket", "create", "phi", "--encryption", "on").good()
    client_at(keys, keys["endpoint"]).put_object(Bucket="phi", Key="jones.csv", Body=b"illness\nmeasles\n")
    dwctl("sql", "table", "create", "charts", "phi/*.csv", "--option", "header=true").good()
    dwctl("compliance", "enable", "hipaa", "--bucket", "phi", "--yes").good()
    secure = doors["postgres"]
    plain = replace(secure, options="sslmode=disable")
    ways = (
        "from read('phi/jones.csv')",
        "from read('phi/*.csv')",
        "describe from read('phi/jones.csv')",
        "from charts",
        "from objects where bucket = 'phi'",
        "from objects",
        "from object_versions",
    )

    def told(*asked: Door) -> dict[tuple[str, str], object]:
        """Returns the answers that hold anything of the bucket."""
        found = {(type(door).__name__, text): ask(door, text) for door in asked for text in ways}
        return {way: one for way, one in found.items() if one and state_of(one) != "42501"}

    until("the rules hold", lambda: isinstance(ask(secure, ways[0]), Refused))
    assert told(*doors.values(), plain) == {}

    dwctl("compliance", "key", "assign", keys["access_key"], "jane").good()
    dwctl("compliance", "grant", "add", "jane", "--bucket", "phi", "--role", "reader", "--purpose", "treatment").good()
    until("the grant holds", lambda: ask(secure, "from charts where illness = 'measles'") == [["measles"]])
    assert told(doors["grpc"], doors["rest"], plain) == {}
    assert "sslmode" in str(ask(plain, "from charts"))
    assert state_of(ask(replace(secure, options="options=-cdwd.purpose=marketing"), "from charts")) == "42501"

    def trail() -> str:
        return dwctl("audit", "query", "--limit", "1000").good().out

    until("the read is recorded", lambda: "jones.csv" in trail() and "treatment" in trail())
    assert "measles" not in trail() + cluster.log("n1") + dwctl("sql", "history").good().out
