"""Locks by conditional put, as Terraform and OpenTofu keep them beside their state (`use_lockfile`)."""

import json
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import ClientError

from tests.clients.cluster import S3

RUNS = 8


def test_one_run_at_a_time_changes_the_state(s3: S3, bucket: str) -> None:
    state, lock = {"Bucket": bucket, "Key": "prod/state"}, {"Bucket": bucket, "Key": "prod/state.tflock"}
    s3.boto3().put_object(**state, Body=b'{"serial": 0}')

    def apply(_: int) -> None:
        client = s3.boto3()
        while True:
            try:
                client.put_object(**lock, Body=b"{}", IfNoneMatch="*", ChecksumAlgorithm="SHA256")
                break
            except ClientError as error:
                if error.response["Error"]["Code"] not in {"PreconditionFailed", "ConditionalRequestConflict"}:
                    raise
        serial = json.loads(client.get_object(**state)["Body"].read())["serial"]
        client.put_object(**state, Body=json.dumps({"serial": serial + 1}).encode())
        client.delete_object(**lock)

    with ThreadPoolExecutor(RUNS) as runs:
        list(runs.map(apply, range(RUNS)))
    assert json.loads(s3.boto3().get_object(**state)["Body"].read()) == {"serial": RUNS}
