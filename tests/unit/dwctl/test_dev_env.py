"""dwctl dev env: which cluster's key it prints, and that a shell reads it as it was meant."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.support.cli.scripted_node import Ran

Dwctl = Callable[..., Ran]
S3 = {"endpoint": "http://127.0.0.1:9000", "region": "eu", "access_key": "AK", "secret_key": "it's $HOME"}


def with_key(cluster: Path) -> str:
    cluster.write_text(json.dumps(json.loads(cluster.read_text()) | {"s3": S3}))
    return str(cluster.parent)


def test_a_shell_gets_the_key_exactly_and_loses_the_session_of_another_account(dwctl: Dwctl, cluster: Path) -> None:
    printed = dwctl("dev", "env", "--dir", with_key(cluster)).out
    script = f'AWS_SESSION_TOKEN=old\n{printed}echo "$AWS_SECRET_ACCESS_KEY|$AWS_SESSION_TOKEN|$DWCTL_CLUSTER"'
    assert subprocess.check_output(["sh", "-c", script], text=True) == f"it's $HOME||{cluster}\n"


def test_a_region_has_its_own_endpoint_and_the_key_of_its_federation(dwctl: Dwctl, cluster: Path) -> None:
    region = with_key(cluster)
    shared = {"regions": {"lab": {"s3": S3 | {"access_key": "SHARED"}}}, "nodes": [{"region": "lab"}]}
    (cluster.parent.parent / "cluster.json").write_text(json.dumps(shared))
    (cluster.parent.parent / "federation.json").write_text("{}")
    assert "access_key_id = SHARED" in dwctl("dev", "env", "--context", region, "--for", "rclone").out


def test_it_is_refused_when_the_cluster_is_no_development_cluster(dwctl: Dwctl, cluster: Path) -> None:
    ran = dwctl("dev", "env", "--context", str(cluster))
    assert (ran.code, ran.out, "dwctl key create" in ran.err) == (2, "", True)


def test_a_missing_directory_is_not_taken_for_the_context_of_that_name(dwctl: Dwctl, cluster: Path) -> None:
    assert dwctl("context", "use", with_key(cluster), "--name", "elsewhere").code == 0
    ran = dwctl("dev", "env", "--dir", "elsewhere")
    assert (ran.code, ran.out) == (3, "")


def test_the_shell_gets_the_variables_of_psql_only_when_the_door_is_open(dwctl: Dwctl, cluster: Path) -> None:
    folder = with_key(cluster)
    assert "PG" not in dwctl("dev", "env", "--dir", folder).out.replace(folder, "")
    document = json.loads(cluster.read_text())
    document["nodes"][0]["sql"] = "127.0.0.1:7432"
    cluster.write_text(json.dumps(document))
    printed = dwctl("dev", "env", "--dir", folder).out
    assert "export PGHOST=127.0.0.1\nexport PGPORT=7432\n" in printed
    assert f"export PGUSER={document['s3']['access_key']}\n" in printed
