"""Queries over files and views on real daemons: with the rights of users and operators, and under HIPAA."""

import io
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.support.daemons.clients import bucket, catch_up, client_at
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.observations import recorded, refused

ROWS = 50_000


def parquet() -> bytes:
    written = io.BytesIO()
    pq.write_table(pa.table({"amount": range(ROWS)}), written)
    return written.getvalue()


def rows(cluster: Cluster, text: str, *more: str) -> Any:
    return cluster.dwctl("sql", "query", text, *more).good().json["rows"]


@pytest.mark.slow
def test_view_of_partitions_is_read_and_each_file_is_recorded_once(cluster: Cluster) -> None:
    name, keys = "sql-files", cluster.document["s3"]
    s3 = client_at(keys, keys["endpoint"])
    with bucket(cluster, name):
        for day in (1, 2, 3):
            s3.put_object(Bucket=name, Key=f"t/day={day}/é #?.parquet", Body=parquet())
        made = cluster.dwctl("sql", "table", "create", "days", f"{name}/t/**/*.parquet").good().json
        cluster.dwctl("bucket", "set", name, "--audit", "strict").good()
        try:
            assert [column["name"] for column in made["columns"]] == ["amount", "day"]
            catch_up(cluster)
            assert rows(cluster, "select sum(amount) from days where day < 3") == [[ROWS * (ROWS - 1)]]
        finally:
            cluster.dwctl("sql", "table", "drop", "days", "--yes").good()
            cluster.dwctl("settings", "unset", "audit.objects", "--bucket", name, "--yes").good()

    def told() -> list[tuple[str, str]]:
        found = recorded(cluster, "--bucket", name)
        return sorted((one["action"], one["target"]) for one in found if one["action"].endswith(("Files", "File")))

    read = [("sql:ReadFile", f"t/day={day}/é #?.parquet") for day in (1, 2)]
    until("the node that is asked has the records", lambda: told() == [("sql:ListFiles", "t/"), *read])


def test_view_reads_with_its_options_and_a_delta_table_is_refused(cluster: Cluster) -> None:
    name, keys = "sql-options", cluster.document["s3"]
    s3 = client_at(keys, keys["endpoint"])
    with bucket(cluster, name):
        s3.put_object(Bucket=name, Key="t/part.parquet", Body=parquet())
        s3.put_object(Bucket=name, Key="t/_delta_log/0.json", Body=b"{}")
        create = ("sql", "table", "create", "raw", f"{name}/t/*.parquet")
        assert "Delta Lake table" in cluster.dwctl(*create).json["error"]["message"]
        made = cluster.dwctl(*create, "--option", "ignore_table_log=true").good().json
        try:
            assert made["options"] == {"ignore_table_log": "true"}
            catch_up(cluster)
            assert rows(cluster, "select count(*) from raw") == [[ROWS]]
        finally:
            cluster.dwctl("sql", "table", "drop", "raw", "--yes").good()


@pytest.mark.campaign
def test_roles_scopes_and_hipaa_hold_for_files_and_views(make_cluster: Any, tmp_path: Path) -> None:
    cluster: Cluster = make_cluster(1)
    (file := tmp_path / "t.csv").write_text("patient,age\nann,40\n")
    for name in ("ours", "phi"):
        cluster.dwctl("bucket", "create", name, "--encryption", "on").good()
        cluster.dwctl("object", "put", name, "t.csv", str(file)).good()
        cluster.dwctl("sql", "table", "create", name, f"{name}/*.csv").good()
    for line in ("auditor --role auditor", "confined --bucket ours"):
        cluster.dwctl("operator", "add", *line.split(), "-o", str(tmp_path / line.split()[0])).good()
    auditor, confined = (str(tmp_path / name / "cluster.json") for name in ("auditor", "confined"))
    assert rows(cluster, "select age from ours", "--context", confined) == [[40]]
    assert "sql.no_such_table" in cluster.dwctl("sql", "query", "from phi", "--context", confined).err
    assert refused(cluster, confined, "sql", "query", "from read('phi/t.csv')") == "access.scope"
    assert refused(cluster, confined, "sql", "table", "list") == "access.scope"
    assert refused(cluster, auditor, "sql", "query", "from ours") == "rest.role"
    assert refused(cluster, auditor, "sql", "table", "drop", "ours", "--yes") == "access.role"
    assert not cluster.dwctl("sql", "table", "show", "ours", "--context", auditor).good().json["columns"]
    assert cluster.dwctl("sql", "table", "create", "objects", "ours/t.csv").code

    cluster.dwctl("compliance", "enable", "hipaa", "--bucket", "phi", "--yes").good()
    assert not cluster.dwctl("sql", "table", "show", "phi").good().json["columns"]
    assert "grant" in cluster.dwctl("sql", "query", "from phi").json["error"]["message"]
    for purpose in ("research", "treatment"):
        grant = f"compliance grant add operator --bucket phi --role reader --purpose {purpose}"
        cluster.dwctl(*grant.split()).good()
    assert rows(cluster, "select age from phi", "--purpose", "research") == [[40]]
    assert recorded(cluster, "--action", "sql:ReadFile", "--limit", "1")[0]["purpose"] == "research"
    assert "sql.view.created" in {one["kind"] for one in cluster.dwctl("events").good().json["events"]}
