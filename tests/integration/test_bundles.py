"""Small objects share blocks on real daemons, which lose a node's devices and rewrite what is mostly dead."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from tests.support.daemons.clients import bucket
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.observations import everywhere

OBJECTS, BYTES = 48, 70_000


@pytest.mark.campaign
def test_neighbours_outlive_lost_devices_and_the_rewriting_of_their_block(cluster: Cluster) -> None:
    with bucket(cluster, "bundled") as name, ThreadPoolExecutor(OBJECTS) as pool:
        s3, contents = everywhere(cluster)[0], {f"o{n}": os.urandom(BYTES) for n in range(OBJECTS)}

        def bundle_of(key: str) -> Any:
            return cluster.dwctl("object", "neighbours", name, key).good().json

        def crowded() -> Any:
            list(pool.map(lambda key: s3.put_object(Bucket=name, Key=key, Body=contents[key]), contents))
            found = bundle_of(f"o{OBJECTS // 2}")
            return found if len(found["neighbours"]) > 2 else None

        *others, kept = (one["key"] for one in until("three puts meet", crowded, seconds=120)["neighbours"])
        assert kept in cluster.dwctl("object", "neighbours", name, others[0], json_out=False).good().out
        victim = cluster.names[-1]
        cluster.act("stop", victim)
        shutil.rmtree(cluster.device(victim))
        cluster.device(victim).mkdir()
        cluster.act("start", victim)
        for key in others:
            s3.delete_object(Bucket=name, Key=key)
            del contents[key]
        cluster.dwctl("trash", "purge", name, "--yes").good()
        cluster.wait_whole(pages=True)
        until("the last member has a block of its own", lambda: not bundle_of(kept)["block"], seconds=180)
        for key, content in contents.items():
            assert s3.get_object(Bucket=name, Key=key)["Body"].read() == content
