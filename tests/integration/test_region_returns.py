"""Real regions that were out of service take clients again only once they have caught up."""

import os
import threading
from contextlib import contextmanager

import pytest

from dwctl.dev.cluster import fetch_http_status
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import until
from tests.support.daemons.upgrading import obeying_switch

pytestmark = pytest.mark.campaign
BUCKET = "shared"
BODY = os.urandom(300_000)


def probe(world, region, *names, path="/health/region"):
    """Returns the distinct answers of the region's nodes."""
    cluster = world.clusters[region]
    return {fetch_http_status(cluster.node(name)["admin"], path) for name in names or cluster.names}


def reasons(world, region):
    return "\n".join(world.clusters[region].status()["reasons"])


def write(world, region, prefix, count):
    keys = [f"{prefix}{number}" for number in range(count)]
    for key in keys:
        until("a write succeeds", lambda key=key: world.s3[region].put_object(Bucket=BUCKET, Key=key, Body=BODY))
    return keys


def require_complete_once_passing(world, region, keys):
    until(f"a node of {region} takes clients", lambda: 200 in probe(world, region), seconds=180)
    listed = until("a listing", lambda: world.s3[region].list_objects_v2(Bucket=BUCKET)).get("Contents", [])
    assert set(keys) <= {entry["Key"] for entry in listed}
    until(f"all nodes of {region} take clients", lambda: probe(world, region) == {200})


@contextmanager
def writing(world, region):
    stop = threading.Event()

    def run():
        while not stop.wait(0.05):
            world.s3[region].put_object(Bucket=BUCKET, Key=f"stream/{os.urandom(8).hex()}", Body=b"x")

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@contextmanager
def balancing(world, region, *names):
    """Probes the nodes as a load balancer does, for at least six seconds. Yields the answers so far."""
    stop, answers = threading.Event(), []

    def run():
        while not stop.wait(0.5):
            answers.append(probe(world, region, *names))

    until(f"{region} takes clients", lambda: probe(world, region, *names) == {200})
    thread = threading.Thread(target=run)
    thread.start()
    try:
        until("the probes are regular", lambda: len(answers) > 12)
        yield answers
    finally:
        stop.set()
        thread.join()


@pytest.fixture
def world(tmp_path):
    with obeying_switch(), federation(tmp_path) as made:
        made.bucket(BUCKET)
        yield made


@pytest.mark.parametrize(("leave", "come_back"), [("kill", "start"), ("pause", "resume")])
def test_region_has_what_it_missed_once_it_passes_under_continuous_writes(world, leave, come_back):
    world.dwctl("us", "geo", "bandwidth", "eu", "500KB/s").good()
    world.dev(leave, "eu")
    keys = write(world, "us", "missed", 25)
    until("us misses eu", lambda: "unhealthy" in world.dwctl("us", "region", "health").out)
    with writing(world, "us"):
        world.dev(come_back, "eu")
        assert probe(world, "eu") == {503}
        until("status estimates the rest", lambda: "with an estimated" in reasons(world, "eu"))
        assert world.clusters["eu"].status()["region_behind"] == "catching up"
        assert probe(world, "eu", path="/health/ready") == {200}
        assert probe(world, "eu", path="/health/fallback") == {503}
        require_complete_once_passing(world, "eu", keys)
    assert "returned" not in reasons(world, "eu")
    assert probe(world, "us") == probe(world, "eu", path="/health/fallback") == {200}


@pytest.mark.parametrize("nodes", [1, 3])
def test_region_catches_up_after_a_cut_of_its_uplink_but_not_of_the_link_alone(tmp_path, nodes):
    with obeying_switch(), federation(tmp_path, nodes=nodes) as world:
        world.bucket(BUCKET)
        world.dwctl("us", "geo", "bandwidth", "eu", "500KB/s").good()
        with balancing(world, "us") as in_us:
            with balancing(world, "eu", "n1") as in_eu:  # the other nodes cannot notice a cut
                world.cut("eu", "us")
                keys = write(world, "us", "missed", 15)
                write(world, "eu", "apart", 1)
                until("eu misses us", lambda: "unhealthy" in world.dwctl("eu", "region", "health").out)
            assert set().union(*in_eu) == {200}
            rounds = len(in_us)
            until("the balancer has missed eu for long", lambda: len(in_us) > rounds + 22)
            world.heal("eu", "us")
            assert probe(world, "eu", "n1") == {503}
            until("status shows the return", lambda: "takes no clients until" in reasons(world, "eu"))
            require_complete_once_passing(world, "eu", keys)
        assert set().union(*in_us) == {200}


def test_override_ends_the_wait_for_paused_replication_for_one_return(world):
    world.dwctl("eu", "region", "pause", "us", "--yes").good()
    write(world, "us", "missed", 1)
    for _ in range(2):
        world.dev("kill", "eu")
        world.dev("start", "eu")
        until("status names the cause", lambda: "`dwctl region resume us`" in reasons(world, "eu"))
        assert probe(world, "eu") == {503}
        until("us knows", lambda: "once caught up" in world.dwctl("us", "region", "health", json_out=False).out)
        command = reasons(world, "eu").split("`")[-2].split()[1:]
        assert "failover.other_region" in world.dwctl("us", *command).err
        assert world.dwctl("eu", "region", "undrain", "eu").good().json["catching_up"]
        assert "may serve outdated objects" in world.dwctl("eu", *command, json_out=False).good().out
        assert probe(world, "eu") == {200}
    assert "UndrainRegion" in world.dwctl("eu", "audit", "query", "--this-region").good().out
    world.dwctl("eu", "region", "resume", "us").good()
    until("eu is current", lambda: "returned" not in reasons(world, "eu"))


def test_changes_that_will_not_arrive_do_not_keep_a_region_out(world):
    world.bucket("only-us")
    world.dwctl("us", "geo", "bucket", "only-us", "--regions", "us", "--yes").good()
    world.dwctl("eu", "bucket", "quota", BUCKET, "--bytes", "1000").good()
    world.dev("kill", "eu")
    world.s3["us"].put_object(Bucket="only-us", Key="k", Body=BODY)
    write(world, "us", "rejected", 1)
    world.dev("start", "eu")
    until("eu takes clients", lambda: probe(world, "eu") == {200})
    assert "returned" not in reasons(world, "eu")
    until("the rejection is shown", lambda: "rejected from us: 1" in world.dwctl("eu", "region", "health").out)


def test_region_that_returns_alone_serves_and_gives_way_to_the_one_that_has_more(world):
    world.dwctl("us", "geo", "bandwidth", "eu", "300KB/s").good()
    world.dev("kill", "eu")
    keys = write(world, "us", "missed", 30)
    world.dev("kill", "us")
    world.dev("start", "eu")
    until("eu stands in", lambda: probe(world, "eu") == {200})
    assert "may serve outdated objects: us has not said" in reasons(world, "eu")
    assert "is possibly outdated" in world.dwctl("eu", "status", json_out=False).out.splitlines()[0]
    keys += write(world, "eu", "alone", 1)
    world.dev("start", "us")
    until("eu gives way", lambda: probe(world, "eu") == {503})
    require_complete_once_passing(world, "us", keys)
    require_complete_once_passing(world, "eu", keys)


def test_three_nodes_step_back_after_losing_their_quorum_but_not_after_a_restart_of_one(tmp_path):
    with obeying_switch(), federation(tmp_path, nodes=3) as world:
        world.bucket(BUCKET)
        eu = world.clusters["eu"]
        world.dwctl("eu", "region", "pause", "us", "--yes").good()
        keys = write(world, "us", "missed", 3)  # with these waiting, a needless return would never end
        leader = eu.leader("control")
        eu.act("stop", leader)
        eu.act("start", leader)
        until("every node takes clients", lambda: probe(world, "eu") == {200})

        eu.act("kill", "n2", "n3")
        until("the last node is out of service", lambda: probe(world, "eu", "n1") == {503})
        eu.start_all(["n2", "n3"])
        until("eu knows what it lacks", lambda: "lacks up to 3 changes" in reasons(world, "eu"))
        assert probe(world, "eu") == {503}
        world.dwctl("eu", "region", "resume", "us").good()
        require_complete_once_passing(world, "eu", keys)
