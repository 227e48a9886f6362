"""`dwd server` with gateway and device processes, as an application that starts beside it meets it."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from dwctl.dev.layout import free_ports
from tests.console.visitor import Visitor
from tests.support.daemons.harness import run, until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
PHOTO = os.urandom(2_000_000)


@contextmanager
def serve(root: Path, ports: list[int], password: str, **variables: str) -> Iterator[Any]:
    """Yields the root key's client, after checking that it got no final refusal during the start."""
    s3, console, grpc = (f"127.0.0.1:{port}" for port in ports)
    env = {"HOME": str(root), "MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": password, "DWD_LISTEN_GRPC": grpc}
    env |= {"DWD_GATEWAY_WORKERS": "1", "DWD_BLOCKS_DEVICE_PROCESSES": "true", **variables}
    command = [sys.executable, "-m", "dwd.node.cli", "server", f"{root}/d{{1...2}}"]
    keys = {"aws_access_key_id": "root", "aws_secret_access_key": password, "region_name": "us-east-1"}
    client = boto3.client("s3", endpoint_url=f"http://{s3}", config=Config(retries={"max_attempts": 0}), **keys)
    statuses = set()

    def is_served() -> bool:
        try:
            client.list_objects_v2(Bucket="app")
        except ClientError as error:
            statuses.add(error.response["ResponseMetadata"]["HTTPStatusCode"])
            return False
        except BotoCoreError:
            return process.poll() is not None
        return True

    with subprocess.Popen([*command, "--address", s3, "--console-address", console], env=env) as process:
        try:
            until("the bucket is served", is_served, seconds=180)
            assert statuses <= {503}
            yield client
        finally:
            process.terminate()
    assert process.returncode == 0


def test_first_object_survives_a_lost_disk_and_changed_variables_take_effect(tmp_path: Path) -> None:
    (tmp_path / "d1/app").mkdir(parents=True)
    ports, context = list(free_ports(3)), {"DWCTL_CLUSTER": str(tmp_path / "d1/.dwd/store/operator")}
    webhook = {
        "MINIO_NOTIFY_WEBHOOK_ENABLE_HOOK": "on",
        "MINIO_NOTIFY_WEBHOOK_ENDPOINT_HOOK": f"http://127.0.0.1:{ports[0]}/a",
    }
    with serve(tmp_path, ports, "first-secret", **webhook) as client:
        client.put_object(Bucket="app", Key="photo", Body=PHOTO)
        visitor = Visitor(f"http://127.0.0.1:{ports[1]}").sign_in(user="root", key="first-secret")
        assert ">app<" in visitor.get(visitor.get("/ui/files").headers["Location"]).html
        assert "HOOK" in str(run("dwctl.main", "remote", "list", "--json", env=context).good().json)
    (tmp_path / "d2").rename(tmp_path / "lost")
    with serve(tmp_path, ports, "second-secret") as client:
        assert client.get_object(Bucket="app", Key="photo")["Body"].read() == PHOTO
        assert "HOOK" not in str(run("dwctl.main", "remote", "list", "--json", env=context).good().json)
