"""The REST tour, the OpenAPI document and the Python clients, on a real node as the manual shows them."""

import json
import os
import re
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from dwctl import Client, errors, manual
from tests.support.daemons.harness import Cluster, until

pytestmark = pytest.mark.integration
ROOT = Path(__file__).parents[2]
PROGRAMS = ROOT / ".venv-s3" / "bin"
PAGE = manual.read_markdown(manual.resolve_topic("rest-api"))
ADDRESS = "127.0.0.1:7490"
"""Of the node, in the page."""
MARK = "-- the next command --"


def blocks(language: str, page: str = PAGE) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("rest") / "c", 1)
    try:
        yield cluster.up()
    finally:
        cluster.down()


@pytest.fixture
def address(cluster: Cluster) -> str:
    return cluster.document["nodes"][0]["admin"]


@pytest.fixture(scope="module")
def token(cluster: Cluster) -> str:
    return cluster.dwctl("token", "create", "tests", "--role", "admin").good().json["secret"]


def fetch(address: str, path: str, token: str) -> Any:
    request = urllib.request.Request(f"http://{address}/api/v1/{path}", headers={"Authorization": f"Bearer {token}"})
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


@pytest.mark.slow
def test_tour_shows_what_a_node_answers(cluster: Cluster, address: str) -> None:
    """All commands in one shell; `…` in the page stands for anything."""
    steps = [step.partition("\n") for block in blocks("console") for step in block[2:].split("\n$ ")]
    script = "".join(f"{command}\necho '{MARK}'\n" for command, _, _ in steps).replace(ADDRESS, address)
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])  # where `dwctl` is
    done = subprocess.run(
        ["bash", "-c", script],
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
        env={**os.environ, **cluster.env, "PATH": path},
    )
    said = done.stdout.split(MARK)
    for (command, _, shown), answer in zip(steps, said, strict=False):
        wanted = ".*".join(map(re.escape, shown.strip().split("…")))
        found = answer.replace("\r", "").strip()
        assert re.fullmatch(wanted, found, re.DOTALL), f"$ {command}\n{found}\n{done.stderr}"
    assert len(said) == len(steps) + 1


@pytest.mark.slow
def test_openapi_document_is_valid(address: str, token: str) -> None:
    document = fetch(address, "openapi.json", token)
    text = json.dumps(document)
    subprocess.run([sys.executable, "-m", "openapi_spec_validator", "-"], input=text, text=True, check=True)
    assert set(re.findall(r'"#/components/schemas/([^"]+)"', text)) <= document["components"]["schemas"].keys()


@pytest.mark.slow
def test_python_example_runs_twice(cluster: Cluster) -> None:
    (script,) = blocks("python", manual.read_markdown(manual.resolve_topic("script-in-python")))
    for _ in range(2):
        exec(script.replace('"prod"', repr(str(cluster.root))), {})


@pytest.mark.slow
def test_single_resources_are_read_and_filtered(cluster: Cluster, address: str, token: str, tmp_path: Path) -> None:
    with Client(cluster.root) as client:
        assert client.create_bucket(name="single") == client.get_bucket(name="single")
        assert client.create_user(name="single") == client.get_user(name="single")
        assert client.create_iam_role(name="single", users=["single"]) == client.get_iam_role(name="single")
        for read in client.get_bucket, client.get_user, client.get_iam_role:
            with pytest.raises(errors.NotFound):
                read(name="missing")
    assert cluster.dwctl("role", "show", "single").good().json["users"] == ["single"]
    for collection in "buckets", "users", "iam/roles":
        assert fetch(address, f"{collection}/single", token)["name"] == "single"
    query = "audit/records?filter.bucket=single"
    until("only its records", lambda: {row["bucket"] for row in fetch(address, query, token)["records"]} == {"single"})

    cluster.dwctl(
        "operator", "add", "ann", "--role", "operator", "--bucket", "single", "--out", str(tmp_path / "ann")
    ).good()
    with Client(tmp_path / "ann") as confined:
        assert confined.get_bucket(name="single").name == "single"
        with pytest.raises(errors.PermissionDenied):
            confined.get_bucket(name="other")


@pytest.mark.campaign
def test_generated_client_works(address: str, token: str, tmp_path: Path) -> None:
    environment = {**os.environ, "PATH": f"{PROGRAMS}:{os.environ['PATH']}", "TOKEN": token}
    (commands,) = (block for block in blocks("sh") if "openapi-python-client" in block)
    script = f"API=http://{address}/api/v1\n{commands.rstrip()} --fail-on-warning"
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, env=environment, check=True)
    use = [PROGRAMS / "python", ROOT / "tests" / "openapi" / "use_generated_client.py", address]
    subprocess.run(use, env={**environment, "PYTHONPATH": str(tmp_path / "dwd-client")}, check=True)
