"""The tour and the client of docs/rest.md, carried out on a real node as they stand there."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.integration.harness import Cluster

pytestmark = pytest.mark.integration
PAGE = (Path(__file__).parents[2] / "docs" / "rest.md").read_text()
ADDRESS = "127.0.0.1:7490"
"""Of the node, in the page."""
MARK = "-- the next command --"


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)


@pytest.mark.slow
def test_tour_shows_what_a_node_answers_and_the_client_works(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "c", 1)
    try:
        address = cluster.up().document["nodes"][0]["admin"]
        take_the_tour(cluster, address)
        use_the_client(cluster, address)
    finally:
        cluster.down()


def take_the_tour(cluster: Cluster, address: str) -> None:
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


def use_the_client(cluster: Cluster, address: str) -> None:
    client, use = blocks("python")
    assert len(client.splitlines()) <= 60
    token = cluster.dwctl("token", "create", "client", "--role", "writer").good().json["secret"]
    names: dict[str, Any] = {"token": token}
    exec(client + use.replace(ADDRESS, address), names)
    with pytest.raises(names["Problem"], match="no_such_key"):
        names["store"].get("notes", "none")
