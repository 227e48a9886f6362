"""A cluster of real daemons grows and shrinks under a bucket with the profile `auto`."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from tests.integration.reader import Machines
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import until

pytestmark = pytest.mark.campaign
BODIES = {f"k{number}": os.urandom(size) for number, size in enumerate([30_000] * 16 + [500_000] * 4 + [5_000_000])}
PART = os.urandom(400_000)


def ask(machines, words):
    return json.loads(machines.run(f"dwctl {words} --json | cat"))


def connect(machines, name):
    address = next(node["s3"] for node in ask(machines, "status")["nodes"] if node["name"] == name)
    keys = json.loads((machines.root / "operator" / "s3.json").read_text())
    return client_at({"region": "us-east-1", **keys}, f"http://{address}")


def require_settled(machines, profile, node_failures):
    machines.run("dwctl wait layout=ready cluster=healthy heal=done --timeout 2m")
    status = ask(machines, "status")
    assert status["usable_capacity"]["profile"] == profile
    assert status["redundancy"]["stored"]["node_failures_tolerated"] == node_failures
    assert status["redundancy"]["fully_redundant"] == bool(node_failures)


def test_stored_blocks_follow_the_cluster_from_one_node_to_four_and_back(tmp_path):
    with closing(Machines(tmp_path)) as machines:
        machines.found(1)
        machines.run("dwctl wait layout=ready cluster=healthy && dwctl bucket create photos")
        s3, upload = connect(machines, "n1"), {"Bucket": "photos", "Key": "parts"}
        with ThreadPoolExecutor(8) as pool:  # concurrent small objects share blocks
            list(pool.map(lambda key: s3.put_object(Bucket="photos", Key=key, Body=BODIES[key]), BODIES))
        upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
        etag = s3.upload_part(**upload, PartNumber=1, Body=PART)["ETag"]
        until("the blocks are counted", lambda: "some survive no failure" in machines.run("dwctl status"))
        require_settled(machines, "none", 0)

        machines.run("dwctl heal pace 64KiB")
        machines.add(2)
        machines.add(3)
        machines.run("dwctl wait node/n3=up layout=ready")
        until("status tells of single copies", lambda: "awaiting a stronger profile" in machines.run("dwctl status"))
        assert "only one copy" in machines.run("! dwctl doctor | cat")
        assert "failures tolerated: 0 now" in machines.run("dwctl bucket set-profile photos replica-3 --dry-run")
        machines.run("! dwctl wait heal=done --timeout 1s")
        machines.run("dwctl heal pace auto")
        require_settled(machines, "replica-3", 2)

        machines.add(4)
        require_settled(machines, "rs-2-2", 2)
        machines.run("dwctl node drain n1 --yes && dwctl node remove n1 --yes")
        require_settled(machines, "replica-3", 2)

        machines.run("! dwctl node drain n2 --yes")
        machines.run("dwctl node drain n2 --yes --force")
        require_settled(machines, "replica-2", 1)
        machines.run("dwctl cluster verify")
        s3 = connect(machines, "n3")
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        for key, body in {**BODIES, "parts": PART}.items():
            assert s3.get_object(Bucket="photos", Key=key)["Body"].read() == body


def test_stored_blocks_follow_the_disks_of_one_node(tmp_path):
    def require_tolerated(failures):
        machines.run("dwctl wait layout=ready heal=done --timeout 2m")
        assert ask(machines, "status")["redundancy"]["stored"]["device_failures_tolerated"] == failures

    with closing(Machines(tmp_path)) as machines:
        machines.found(1)
        machines.run("dwctl wait layout=ready cluster=healthy && dwctl bucket create photos")
        connect(machines, "n1").put_object(Bucket="photos", Key="k", Body=PART)
        for path in ("/var/lib/dwd/data/devices/d0", "/srv/a", "/srv/b", "/srv/c"):
            machines.path("n1", path).mkdir(parents=True, exist_ok=True)
            machines.configure("n1", f'[[device]]\npath = "{path}"\n')
        machines.run("systemctl restart dwd", "n1")
        until("the disks are registered", lambda: len(ask(machines, "status")["devices"]) == 4)
        require_tolerated(2)
        for device, failures in zip(ask(machines, "status")["devices"], (2, 1), strict=False):
            machines.run(f"dwctl device drain {device['id']} --yes && dwctl device retire {device['id']} --yes")
            require_tolerated(failures)
        assert connect(machines, "n1").get_object(Bucket="photos", Key="k")["Body"].read() == PART
