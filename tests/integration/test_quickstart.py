"""`dwd quickstart` as one person meets it: awscli at once, and more nodes later."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from dwctl.dev.layout import free_ports
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import run, until
from tests.support.daemons.install import Node

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
PHOTO = os.urandom(700_000)


@contextmanager
def quickstart(folder: Path, *options: str) -> Iterator[str]:
    """Yields what the command printed once it served."""
    said = folder.with_suffix(".out")
    command = [sys.executable, "-m", "dwd.node.cli", "quickstart", "--dir", str(folder), *options]
    with said.open("w") as out, subprocess.Popen(command, stdout=out, stderr=out) as process:
        try:
            until("the store serves", lambda: "Ctrl-C" in said.read_text() or process.poll() is not None)
            assert process.poll() is None, said.read_text()
            yield said.read_text()
        finally:
            process.terminate()
    assert process.returncode == 0


def typed(folder: Path, line: str) -> bytes:
    path = f"{Path(sys.executable).parent}:{os.defpath}"
    script = f". {folder / 'env'} && {line}"
    environment = {"PATH": path, "HOME": str(folder.parent)}
    return subprocess.run(["sh", "-c", script], env=environment, input=PHOTO, stdout=subprocess.PIPE, check=True).stdout


def test_store_serves_awscli_and_survives_its_first_node_when_it_has_grown(tmp_path: Path) -> None:
    store = tmp_path / "store"
    s3, admin, grpc = (f"127.0.0.1:{port}" for port in free_ports(3))
    with quickstart(store, "--s3", s3, "--admin", admin, "--grpc", grpc) as said:
        typed(store, "aws s3 mb s3://photos && aws s3 cp - s3://photos/a")
        assert "one copy" in said
        assert typed(store, "printenv AWS_SECRET_ACCESS_KEY").decode().strip() not in said

    # The node moves to another address, as the page says. The wildcard would listen beyond loopback.
    moved = grpc.replace("127.0.0.1", "127.0.0.2")
    for file in (store / "dwd.toml", store / "operator" / "cluster.json"):
        file.write_text(file.read_text().replace(grpc, moved))
    context = {"DWCTL_CLUSTER": str(store / "operator")}
    others = [Node(tmp_path / name, name) for name in ("n2", "n3")]

    def voters() -> int:
        groups = run("dwctl.main", "status", "--json", env=context).json["groups"]
        return min(sum(member["role"] == "voter" for member in group["members"]) for group in groups)

    with ExitStack() as running:
        with quickstart(store):
            for node in others:
                token = run("dwctl.main", "node", "join-token", "--json", env=context).good().json["token"]
                node.dwd("join", "-", stdin=f"{token}\n").good()
                node.wait_ready(running.enter_context(node.daemon()))
            until("every group has three voters", lambda: voters() == 3, seconds=120)
            until("the layout has grown", lambda: b"on 3 nodes" in typed(store, "dwctl profile explain auto"))
            typed(store, "dwctl bucket set-profile photos auto --yes && dwctl wait cluster=healthy heal=done")
        client = client_at(json.loads((store / "operator" / "s3.json").read_text()), f"http://{others[0].s3}")
        answer = until("the others serve", lambda: client.get_object(Bucket="photos", Key="a"))
        assert answer["Body"].read() == PHOTO
