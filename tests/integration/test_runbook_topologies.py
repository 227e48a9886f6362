"""Every shipped runbook in every topology of the manual: it runs, or it changes nothing and names the next step."""

import re
import signal
from contextlib import ExitStack

import pytest

from dwd.base.units import format_instant
from dwd.features.runbooks.library import shipped
from tests.support.daemons.clients import client_at
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import clock, until
from tests.support.daemons.install import Node

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
ALONE = "approvals=0"
BODY = bytes(range(256)) * 1024
ARBITER = "[arbiter]\nenabled = true\n"
WITH_ANOTHER_SERVER = {"mirror-switch", "mirror-return"}
"""These are run in test_mirror_clouds.py."""


class Operator:
    """Runs runbooks on one cluster, and remembers which."""

    def __init__(self, cluster, root, stack):
        self.cluster, self.root, self.stack, self.tried = cluster, root, stack, set()
        self.s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"], read_seconds=60)

    def ask(self, *words):
        return self.cluster.dwctl(*words).good().json

    def done(self, name, *parameters):
        self.tried.add(name)
        run = self.ask("runbook", "run", name, *parameters, "--yes")
        assert (run["state"], [step["error"] for step in run["steps"] if step["error"]]) == ("done", [])
        return {step["step"]: step for step in run["steps"]}

    def done_as_advised(self, name, *parameters):
        """Adds the parameter that a refused dry run names."""
        dry_run = self.cluster.dwctl("runbook", "run", name, *parameters, "--dry-run")
        advice = re.findall(r"--force is (\w+=true)", dry_run.err)[:1]
        assert dry_run.code == 0 or advice, dry_run
        return self.done(name, *parameters, *advice)

    def refused(self, name, *parameters, saying):
        self.tried.add(name)
        ran = self.cluster.dwctl("runbook", "run", name, *parameters, "--yes")
        assert ran.code == 1, ran
        steps = self.ask("runbook", "status", re.search(r"j\d+", ran.err)[0])["steps"]
        assert not [step for step in steps if step["action"] == "do" and (step["job"] or step["state"] == "done")]
        assert saying in f"{steps[-1]['text']} {steps[-1]['error']}", steps[-1]

    def join(self, name, extra=""):
        node = Node(self.root / name, name, extra=extra)
        node.dwd("join", "-", stdin=self.ask("node", "join-token")["token"] + "\n").good()
        daemon = self.stack.enter_context(node.daemon())
        node.wait_ready(daemon)
        self.wait(f"node/{name}=up")
        return daemon

    def wait(self, *conditions):
        self.ask("wait", *conditions, "--timeout", "3m")

    def read(self, bucket="photos"):
        return self.s3.get_object(Bucket=bucket, Key="cat")["Body"].read()


def look_after(operator):
    """Runs the runbooks that need no particular topology."""
    operator.s3.create_bucket(Bucket="photos")
    operator.s3.put_object(Bucket="photos", Key="cat", Body=BODY)
    operator.done("incident-opening", "title=smoke", "severity=low")
    operator.done("disk-full", "free_percent=0")
    operator.done("key-rotation", ALONE)
    operator.done("certificate-renewal", "operators_minutes=1", ALONE)
    operator.done("quorum-loss")
    version = operator.ask("settings", "set", "scrub.period=14")["version"]
    operator.ask("settings", "set", "scrub.period=2")
    operator.done("configuration-rollback", f"settings={version}", "layout=false", ALONE)
    assert operator.ask("settings", "get", "scrub.period")["value"] == "14"
    operator.refused("configuration-rollback", "epoch=99", ALONE, saying="dwctl layout show")
    undo_a_leak(operator)
    restore(operator)


def undo_a_leak(operator):
    key, since = operator.ask("key", "create", "admin"), format_instant(clock.unix_ms())
    settings = {**operator.cluster.document["s3"], "access_key": key["id"], "secret_key": key["secret"]}
    thief = client_at(settings, settings["endpoint"])
    until("the key works", lambda: thief.put_object(Bucket="photos", Key="cat", Body=b"pay"))
    operator.done("leaked-key", f"key={key['id']}", "bucket=photos", f"since={since}", ALONE)
    assert operator.read() == BODY


def restore(operator):
    what = ("repo=safe", "bucket=photos")
    operator.refused("bucket-restore", *what, saying="dwctl backup repo")
    (repo := operator.root / "repo").mkdir()
    recipient = operator.ask("backup", "keygen", str(operator.root / "key"))["recipient"]
    operator.ask("backup", "repo", "add", "safe", str(repo), "--recipient", recipient)
    operator.ask("backup", "policy", "set", "all", "--repo", "safe", "--continuous")
    operator.ask("job", "start", "backup.run", "policy=all", "--yes")
    back = (*what, f"at={format_instant(clock.unix_ms())}", "to_bucket=earlier")
    operator.done("bucket-restore", *what, "to_bucket=copy", "versions=latest", "fresh=true")
    operator.done("object-restore", *what, "key=cat", "to_bucket=single")
    until("the backup has that instant", lambda: operator.ask("runbook", "run", "point-in-time", *back, "--dry-run"))
    operator.done("point-in-time", *back)
    operator.done("damaged-objects", *what, "pages=true", ALONE)
    assert [operator.read(bucket) for bucket in ("copy", "single", "earlier")] == [BODY] * 3


def replace_hardware(operator, nodes):
    """A new node takes over from a device and its node, and is itself replaced after its death."""
    device = next(one["id"] for one in operator.ask("device", "list")["devices"] if one["node_name"] == f"n{nodes}")
    operator.refused("node-replacement", "node=n1", "successor=spare", ALONE, saying="dwctl node list")
    if nodes < 3:
        operator.refused("array-rebuild", f"device={device}", ALONE, saying="a device")
    spare = operator.join("spare")
    operator.wait("layout=ready", "heal=done")
    if nodes > 1:
        operator.done("array-rebuild", f"device={device}", ALONE)
        operator.done_as_advised("node-replacement", f"node=n{nodes}", "successor=spare", ALONE)
    operator.join("heir")
    operator.wait("layout=ready", "heal=done")
    until("spare may fail", lambda: operator.cluster.dwctl("what-if", "--node", "spare").code == 0, seconds=180)
    spare.end(signal.SIGKILL)
    operator.wait("node/spare=down")
    operator.done_as_advised("node-replacement", "node=spare", "successor=heir", ALONE)
    assert operator.read() == BODY


@pytest.mark.parametrize(
    ("nodes", "has_arbiter"), [(1, False), (2, False), (2, True), (3, False)], ids=["one", "two", "arbiter", "three"]
)
def test_runbooks_in_one_region(make_cluster, tmp_path, nodes, has_arbiter):
    with ExitStack() as stack:
        operator = Operator(make_cluster(nodes), tmp_path, stack)
        if has_arbiter:
            operator.join("arbiter", ARBITER)
        operator.wait("layout=ready")
        look_after(operator)
        operator.refused("region-failover", ALONE, saying="dwctl region")
        operator.refused("region-failback", ALONE, saying="dwctl region")
        replace_hardware(operator, nodes)
        assert operator.tried == set(shipped()) - WITH_ANOTHER_SERVER


@pytest.mark.parametrize(("nodes", "has_arbiter"), [(2, False), (2, True), (3, False)], ids=["two", "arbiter", "three"])
def test_quorum_loss_prints_a_command_that_recovers_the_last_node(make_cluster, tmp_path, nodes, has_arbiter):
    with ExitStack() as stack:
        cluster = make_cluster(nodes)
        operator = Operator(cluster, tmp_path, stack)
        arbiter = operator.join("arbiter", ARBITER) if has_arbiter else None
        operator.s3.create_bucket(Bucket="photos")
        operator.wait("cluster=healthy", "layout=ready")
        if nodes == 3 or has_arbiter:
            until("n1 may fail", lambda: cluster.dwctl("what-if", "--node", "n1").code == 0)
        if arbiter:
            arbiter.end(signal.SIGKILL)
        cluster.act("kill", *(name for name in cluster.names if name != "n2"))

        def read_advice():
            plan = operator.ask("runbook", "run", "quorum-loss", "--dry-run")["steps"][1]
            return re.search(r"`dwctl (cluster recover apply [^`]*)`", plan["text"])

        operator.ask(*until("the dry run has a plan", read_advice, seconds=180)[1].split(), "--yes")
        until("it serves", lambda: cluster.status()["health"] != "unavailable")
        assert operator.done("quorum-loss")["serving"]["output"] > 0


@pytest.mark.parametrize(
    ("regions", "witness"), [("eu,us", ""), ("eu,us,ap", "ap"), ("eu,us,ap", "")], ids=["two", "witness", "three"]
)
def test_runbooks_in_a_federation(tmp_path, regions, witness):
    with federation(tmp_path / "world", regions, witness=witness) as world, ExitStack() as stack:
        eu, us = (Operator(world.clusters[name], tmp_path, stack) for name in ("eu", "us"))
        look_after(eu)
        eu.refused("region-failback", ALONE, saying="dwctl failover history")
        eu.done("region-failover", "to=us", ALONE)
        eu.done("region-failback", ALONE)

        world.dev("kill", "eu")
        us.wait("region/eu=unhealthy")
        lost = ("region=eu", "to=us", "unplanned=true", ALONE)
        us.refused("region-failover", "region=eu", "to=us", ALONE, saying="unplanned=true")
        if "ap" in regions:
            us.done("region-failover", *lost)
        else:
            us.refused("region-failover", *lost, saying="force=true")
            us.done("region-failover", *lost, "force=true")
        us.s3.put_object(Bucket="photos", Key="dog", Body=BODY)
        assert us.read() == BODY
        world.up()
        us.done("region-failback", "region=eu", ALONE)
        assert world.read("eu", "photos", "dog") == BODY
        assert [one["outcome"] for one in us.ask("failover", "history")["failovers"]] == ["done"] * 4

        eu.wait("node/n1=up")
        device = eu.ask("device", "list")["devices"][0]["id"]
        eu.refused("array-rebuild", f"device={device}", ALONE, saying="a device")
        eu.refused("node-replacement", "node=n1", "successor=spare", ALONE, saying="dwctl node list")
        assert eu.tried == set(shipped()) - WITH_ANOTHER_SERVER
