"""Purged bytes leave the disks of a real daemon."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from dwd.base.limits import BLOCK_COPY_SECONDS_MAX
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


def test_erasure_removes_purged_blocks_bundle_members_and_copies(make_cluster):
    cluster = make_cluster(1)
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
    for bucket in ("photos", "source"):
        s3.create_bucket(Bucket=bucket)
    kept = {"large": os.urandom(30_000_000)} | {f"small{number}": os.urandom(20_000) for number in range(60)}
    purged = {"large": os.urandom(300_000), "small": os.urandom(20_000), "copy": os.urandom(300_000)}
    bodies = [*kept.items(), ("gone/large", purged["large"])]
    bodies.insert(30, ("gone/small", purged["small"]))
    with ThreadPoolExecutor(10) as pool:  # concurrent writes share bundles
        list(pool.map(lambda pair: s3.put_object(Bucket="photos", Key=pair[0], Body=pair[1]), bodies))
    cluster.dwctl("settings", "set", "trash.period", "off", "--bucket", "source", "--yes").good()
    s3.put_object(Bucket="source", Key="original", Body=purged["copy"])
    s3.copy_object(Bucket="photos", Key="gone/copy", CopySource="source/original")
    s3.delete_object(Bucket="source", Key="original")
    for name in purged:
        s3.delete_object(Bucket="photos", Key=f"gone/{name}")

    def list_on_disk():
        contents = [path.read_bytes() for path in cluster.root.rglob("*") if path.is_file()]
        return {name for name, data in purged.items() if any(data[:32] in content for content in contents)}

    def has_ended():
        jobs = cluster.dwctl("job", "list").good().json.get("jobs", [])
        return not any(job["kind"] == "trash.erase" for job in jobs)

    cluster.dwctl("trash", "purge", "photos", "--prefix", "gone/", "--yes").good()
    assert list_on_disk() == set(purged)
    cluster.dwctl("job", "start", "trash.erase", "--yes", "--no-wait").good()
    until("the erasure", has_ended, seconds=3 * BLOCK_COPY_SECONDS_MAX)
    assert list_on_disk() == set()
    assert {key: s3.get_object(Bucket="photos", Key=key)["Body"].read() for key in kept} == kept
