"""One recovery brings back a cluster that lost its quorum in the middle of a split or merge."""

import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests.integration.stalling_daemon import STALLED
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import until
from tests.support.daemons.quorum_loss import BUCKET, apply, groups

OBJECTS = {key: content(key, 100) for key in ("a", "z")}


def restart_stalling(cluster, name, step, stack):
    cluster.act("stop", name)
    log = stack.enter_context((cluster.root / name / "dwd.log").open("ab"))
    command = [sys.executable, "-m", "tests.integration.stalling_daemon", step, "run", "--config", cluster.config(name)]
    process = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True))
    stack.callback(process.kill)
    return process


def list_shards(cluster):
    return [group["group"] for group in cluster.status()["groups"] if group["kind"] == "shard"]


def new_shards(cluster):
    return [group for group in cluster.status()["groups"] if group["group"] in {2, 3}]


def has_applied_control(cluster):
    control = groups(cluster)[0]
    return all(member["own"]["applied_index"] >= control["commit_index"] for member in control["members"])


@pytest.mark.campaign
@pytest.mark.parametrize(
    ("nodes", "verb", "step", "is_published"),
    [
        (2, "split", "create", False),
        (3, "split", "create", False),
        (3, "split", "publish", False),
        (3, "split", "create", True),
        (3, "split", "close", True),
        (3, "merge", "create", False),
    ],
)
def test_one_recovery_finishes_the_job(make_cluster, nodes, verb, step, is_published):
    cluster = make_cluster(nodes)
    *victims, survivor = cluster.names
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoints"][-1])
    s3.create_bucket(Bucket=BUCKET)
    for key, body in OBJECTS.items():
        s3.put_object(Bucket=BUCKET, Key=key, Body=body)
    job, children = ("shard", "split", "1", "--at", f"{BUCKET}/m", "--yes"), [2, 3]
    if verb == "merge":
        cluster.dwctl(*job).good()
        job, children = ("shard", "merge", "2", "--yes"), [4]
    with ExitStack() as stack:
        stalling = [survivor] if is_published else cluster.names
        processes = {}
        for name in stalling:  # of two nodes, the one that stops last hands its votes to the other
            processes[name] = restart_stalling(cluster, name, step, stack)
            cluster.wait_healthy()
        until("every voter is recorded as up", lambda: cluster.dwctl(*job, "--no-wait").good())
        until("the job stalls", lambda: all(STALLED in cluster.log(name) for name in stalling))
        if is_published:
            until("the shard map has the new shards", lambda: list_shards(cluster) == [2, 3])
            until("the survivor knows that", lambda: has_applied_control(cluster))
        for name in victims:
            processes[name].kill() if name in processes else cluster.act("kill", name)
        if step == "publish":
            waiting = "2 of 3 voters (n1, n2 do not respond)"
            until(
                "status explains the new shards", lambda: [g["waits_for"] for g in new_shards(cluster)] == [waiting] * 2
            )

        def make_plan():
            plan = cluster.dwctl("cluster", "recover", "plan").good().json
            return not plan["alive"] and plan

        plan = until("no group has a quorum", make_plan)
        assert plan["refusal"] == ""
        assert apply(cluster, plan["hash"]).good().json["unrecovered"] == []
        assert list_shards(cluster) == children
        for key, body in OBJECTS.items():
            assert until("it is read", lambda key=key: s3.get_object(Bucket=BUCKET, Key=key))["Body"].read() == body
            until("it is written", lambda key=key: s3.put_object(Bucket=BUCKET, Key=key, Body=b"new"))
        assert len(cluster.dwctl("cluster", "recover", "history").good().json["recoveries"]) == 1
