"""Two daemons take turns: a clean stop moves the vote, and no fault during that loses a write or the cluster."""

import json
import os
import shutil
import signal
import sys
from itertools import product
from pathlib import Path

import pytest

from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from tests.support import child_processes
from tests.support.daemons.harness import Cluster, dwd, running, until
from tests.support.daemons.mirror import check_serves, connect, fill, plan_without_quorum
from tests.support.daemons.quorum_loss import BUCKET, apply, kill_at_once
from tests.support.raft.handover_steps import STEPS
from tests.support.sampling import by_form

ROOT = Path(__file__).parents[2]
FAULTS = ("voter dies", "mirror dies", "link is cut")


class Pair:
    """Two daemons that cause a planned fault during a handover."""

    def __init__(self, cluster, scratch):
        self.cluster, self.folder = cluster, DevFolder(root=cluster.root)
        self.fault, self.cut = scratch / "fault", scratch / "cut"
        daemon = ["env", f"PYTHONPATH={ROOT}", sys.executable, str(Path(__file__).with_name("handover_daemon.py"))]
        self.command = child_processes.wrap_command([*daemon, str(scratch), "run"])
        self.keys = []

    def start_stopped(self):
        for name in self.cluster.names:
            if processes.live_pid(self.folder, name) is None:
                processes.start(self.folder, name, self.command)

    def await_roles(self):
        """Returns the voter of the control group and the other node, once each group has one voter and its mirror."""

        def look():
            status = self.cluster.status()
            for group in status["groups"]:
                roles = sorted((member["role"], member["in_sync"], member["outgoing"]) for member in group["members"])
                assert roles == [("learner", True, False), ("voter", False, False)], group
            assert status["health"] == "healthy", status["reasons"]
            voter = next(group["leader"] for group in status["groups"] if group["kind"] == "control")
            return [node["name"] for node in sorted(status["nodes"], key=lambda node: node["id"] != voter)]

        return until("every group has one voter and a mirror in sync", look, seconds=120)

    def write(self, name):
        key = f"small/{len(self.keys)}"
        until("it is written", lambda: connect(self.cluster, name).put_object(Bucket=BUCKET, Key=key, Body=key))
        self.keys.append(key)

    def stop_with_fault(self, step, fault):
        """Stops the voter, and returns its name and the mirror's once it has exited."""
        voter, mirror = self.await_roles()
        self.write(voter)
        victims = {"voter dies": [voter], "mirror dies": [mirror], "link is cut": []}[fault]
        pids = [processes.live_pid(self.folder, name) for name in victims]
        self.fault.write_text(json.dumps({"step": step, "kill": pids}))
        os.kill(processes.live_pid(self.folder, voter), signal.SIGTERM)
        until("the fault has happened", lambda: not self.fault.exists())
        assert processes.wait_for_exit(self.folder, [voter, *victims], 60) == []
        self.cut.unlink(missing_ok=True)
        return voter, mirror


@pytest.fixture
def pair(tmp_path):
    cluster = Cluster(tmp_path / "pair", 2)
    running.append(cluster)
    try:
        fill(cluster.up())
        yield Pair(cluster, tmp_path)
    finally:
        cluster.down()
        running.remove(cluster)


@pytest.fixture
def armed(pair):
    processes.stop(pair.folder, pair.cluster.names)
    pair.start_stopped()
    return pair


@pytest.mark.slow
def test_other_node_serves_while_either_is_stopped(pair):
    voter, mirror = pair.await_roles()
    for leaving, staying in ((voter, mirror), (mirror, voter)):
        assert pair.await_roles() == [leaving, staying]
        pair.write(leaving)
        pair.cluster.act("stop", leaving)
        check_serves(pair.cluster, staying, tuple(pair.keys))
        pair.cluster.act("start", leaving)
        assert "snapshot installed" not in pair.cluster.log(leaving)


@pytest.mark.campaign
def test_failover_moves_the_vote_before_the_node_is_switched_off(pair):
    voter, mirror = pair.await_roles()
    pair.cluster.dwctl("failover", "node", voter, "--drain", "1s", "--force", "--yes").good()
    kill_at_once(pair.cluster, [voter])
    check_serves(pair.cluster, mirror)
    pair.cluster.act("start", voter)
    pair.cluster.dwctl("failover", "node", voter, "--return", "--yes").good()
    assert pair.await_roles() == [mirror, voter]
    pair.cluster.dwctl("failover", "leader", "--all-of", mirror, "--yes").good()
    assert pair.await_roles() == [voter, mirror]


@pytest.mark.campaign
@pytest.mark.parametrize("absence", ["pause", "kill"])
def test_voter_stops_and_serves_again_alone_when_its_mirror_is_gone(pair, absence):
    voter, mirror = pair.await_roles()
    pair.cluster.act(absence, mirror)
    with pair.cluster.logged(voter) as said:
        pair.cluster.act("stop", voter)
        assert "votes not handed over" in said()
    pair.cluster.act("start", voter)
    check_serves(pair.cluster, voter)
    if absence == "pause":
        pair.cluster.act("resume", mirror)


@pytest.mark.campaign
def test_one_voter_resumes_after_a_fault_at_any_step(armed):
    for step, fault in by_form(short=zip(STEPS[1:4], FAULTS, strict=True), long=product(STEPS, FAULTS)):
        armed.stop_with_fault(step, fault)
        armed.start_stopped()
        for name in armed.await_roles():
            check_serves(armed.cluster, name, tuple(armed.keys))
        _, mirror = armed.await_roles()
        if len({group["leader"] for group in armed.cluster.status()["groups"]}) > 1:
            assert "split-votes" in armed.cluster.dwctl("doctor").out
            armed.cluster.dwctl("failover", "leader", "--all-of", mirror, "--yes").good()
    for name in armed.cluster.names:
        assert "InvariantViolation" not in armed.cluster.log(name)


@pytest.mark.campaign
@pytest.mark.parametrize(
    ("step", "fault"), [("final on the voter", "voter dies"), ("joint on the mirror", "mirror dies")]
)
def test_survivor_is_recovered_when_the_other_node_dies_for_good_during_a_handover(armed, step, fault):
    voter, mirror = armed.stop_with_fault(step, fault)
    survivor = mirror if fault == "voter dies" else voter
    if survivor == voter:
        processes.start(armed.folder, voter, armed.command)
    apply(armed.cluster, plan_without_quorum(armed.cluster)["hash"]).good()
    check_serves(armed.cluster, survivor, tuple(armed.keys))


@pytest.mark.campaign
def test_old_copy_of_the_former_voter_does_not_start_beside_the_new_one(pair, tmp_path):
    cluster, (voter, mirror) = pair.cluster, pair.await_roles()
    kill_at_once(cluster, [voter])
    assert processes.wait_for_exit(pair.folder, [voter], 30) == []
    shutil.copytree(cluster.data(voter), tmp_path / "old")
    cluster.act("start", voter)
    pair.await_roles()
    cluster.act("stop", voter)
    pair.write(mirror)
    shutil.rmtree(cluster.data(voter))
    shutil.copytree(tmp_path / "old", cluster.data(voter))
    refused = dwd("run", "--config", str(cluster.config(voter)))
    assert refused.code
    assert "is an old copy" in refused.err
    for path in cluster.data(voter).iterdir():
        if path.name != "devices":
            shutil.move(path, tmp_path / f"moved-{path.name}")
    cluster.act("start", voter)
    assert pair.await_roles() == [mirror, voter]
    check_serves(cluster, voter, tuple(pair.keys))
