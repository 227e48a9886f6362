"""Creates and runs nodes that stand in for MinIO."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from dwd.node.config.load import load
from dwd.node.setup.initialise import initialise
from dwd.runtime.clock import SystemClock, SystemRng
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node


def initialise_node(node: Node, *, as_minio: bool) -> None:
    settings, clock, rng = load(node.config, {}), SystemClock(), SystemRng()
    initialise(settings, cluster_name="hand", operator_dir=node.operator, clock=clock, rng=rng, as_minio=as_minio)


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
