"""Real daemons that move fragments over bulk sockets."""

from __future__ import annotations

import os
import re
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.support.daemons.clients import Anywhere
from tests.support.daemons.harness import Cluster

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


@pytest.mark.parametrize("mode", ["clear", "tls"])
def test_objects_take_lanes_and_outlive_a_node(tmp_path: Path, mode: str) -> None:
    cluster, content = Cluster(tmp_path, 3), os.urandom(9 << 20)
    cluster.env["DWD_RPC_BULK"] = mode
    try:
        client = Anywhere(cluster.up())
        client.call(lambda s3: s3.create_bucket(Bucket="lanes"))
        client.put("lanes", "key", content)
        pages = []
        for node in cluster.document["nodes"]:
            with urlopen(f"http://{node['admin']}/metrics", timeout=60) as answer:
                pages.append(answer.read().decode())
        assert re.search(rf'(?m)^dwd_rpc_bulk_streams_total.*way="{mode}"', "".join(pages))
        cluster.act("kill", "n3")
        assert client.get("lanes", "key") == content
    finally:
        cluster.down()
