"""Two nodes that store data keep taking writes while one is off, alone or with an arbiter."""

import signal
from contextlib import ExitStack
from urllib.request import urlopen

import pytest
from botocore.exceptions import ClientError

from tests.support.daemons.clients import Load, client_at, content
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node

BODY = content("body", 1 << 20)
ARBITER = "[arbiter]\nenabled = true\n"


def wait_for(cluster, *conditions):
    cluster.dwctl("wait", *conditions, "--timeout", "90s").good()


def count_single_blocks(cluster):
    """Returns the count of the status, or None while the blocks are being counted."""
    stored = cluster.status()["redundancy"]["stored"]
    return stored and stored["blocks_without_second_copy"]


def read_failed_repairs(cluster):
    with urlopen(f"http://{cluster.node('n1')['admin']}/metrics", timeout=30) as answer:
        (line,) = (line for line in answer if line.startswith(b"dwd_blocks_heal_parked"))
    return float(line.split()[-1])


@pytest.mark.campaign
def test_command_in_the_refusal_lets_one_node_write_until_repair_adds_the_copies(make_cluster):
    cluster = make_cluster(2)
    s3 = client_at(cluster.document["s3"], f"http://{cluster.node('n1')['s3']}")
    s3.create_bucket(Bucket="data")
    cluster.dwctl("bucket", "create", "strict", "--profile", "replica-2").good()
    s3.put_object(Bucket="strict", Key="old", Body=BODY)
    cluster.act("kill", "n2")

    with pytest.raises(ClientError) as refusal:
        s3.put_object(Bucket="data", Key="put", Body=BODY)
    _, *words = refusal.value.response["Error"]["Message"].split("`")[1].split()
    cluster.dwctl(*words).good()
    s3.put_object(Bucket="data", Key="put", Body=BODY)
    s3.copy_object(Bucket="data", Key="copy", CopySource="strict/old")
    upload = {"Bucket": "data", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    etag = s3.upload_part(**upload, PartNumber=1, Body=BODY)["ETag"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    with pytest.raises(ClientError, match="would not survive"):
        s3.put_object(Bucket="strict", Key="put", Body=BODY)
    until("the status counts the new blocks", lambda: count_single_blocks(cluster) == 3)
    assert cluster.dwctl("wait", "heal=done", "--timeout", "1s").code != 0
    until("repairs wait for n2", lambda: cluster.dwctl("heal", "status").json["parked_count"])
    until("no repair counts as failed", lambda: read_failed_repairs(cluster) == 0)

    cluster.act("start", "n2")
    wait_for(cluster, "heal=done")
    assert count_single_blocks(cluster) == 0
    found = cluster.recount()
    assert found["fragments_found"] == found["fragments_expected"] == 8
    assert all(s3.get_object(Bucket="data", Key=key)["Body"].read() == BODY for key in ("put", "copy", "parts"))


@pytest.mark.campaign
def test_two_nodes_and_an_arbiter_serve_through_the_crash_of_each(make_cluster, tmp_path):
    cluster, arbiter = make_cluster(2), Node(tmp_path / "arbiter", "n3", extra=ARBITER)
    cluster.dwctl("bucket", "create", "data").good()
    arbiter.dwd("join", "-", stdin=cluster.dwctl("node", "join-token").good().json["token"] + "\n").good()

    def wait_until_any_node_may_fail():
        wait_for(cluster, "cluster=healthy", "layout=ready", "heal=done")
        for name in ("n1", "n2", "n3"):
            until(f"{name} may fail", lambda name=name: cluster.dwctl("what-if", "--node", name).code == 0)

    with ExitStack() as stack:
        daemon = stack.enter_context(arbiter.daemon())
        arbiter.wait_ready(daemon)
        wait_until_any_node_may_fail()
        assert "waiting for a device" not in cluster.dwctl("why", "n3", json_out=False).out
        with Load(cluster, "data") as load:
            for name in ("n1", "n2"):
                until("writes succeed", load.more(9))
                cluster.act("kill", name)
                until(f"writes succeed without {name}", load.more(18))
                cluster.act("start", name)
                wait_until_any_node_may_fail()
            daemon.end(signal.SIGKILL)
            until("writes succeed without the arbiter", load.more(18))
            arbiter.wait_ready(stack.enter_context(arbiter.daemon()))
        load.check()
        cluster.wait_whole()
        s3 = client_at(cluster.document["s3"], f"http://{arbiter.s3}")
        s3.put_object(Bucket="data", Key="through", Body=BODY)
        assert s3.get_object(Bucket="data", Key="through")["Body"].read() == BODY
        assert not (arbiter.data / "devices").exists()


def test_arbiter_neither_creates_a_cluster_nor_has_devices(tmp_path):
    node = Node(tmp_path / "arbiter", extra=ARBITER)
    assert "an arbiter cannot create a cluster" in node.dwd("init").err
    assert not node.identity.exists()
    node.configure(f'{ARBITER}[[device]]\npath = "{tmp_path}/disk"\n')
    assert "an arbiter has no devices" in node.dwd("check-config").err
