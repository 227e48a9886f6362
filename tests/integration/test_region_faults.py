"""Real regions under longer faults of their links, their nodes and their certificates."""

import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from dwd.net.pki import identity
from dwd.regions.replication import send_window
from tests.support.daemons.clients import Load, content
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import clock, until
from tests.support.testing_daemon import faulty_daemon

pytestmark = pytest.mark.campaign
MIB = 1024 * 1024
BUCKET = "shared"
LARGE_MIB = int(os.environ.get("LARGE_OBJECT_MIB", "640"))
"""The size of the object that is interrupted. It needs three times as much room on disk."""
RESENT_BYTES_MAX = (1 + send_window.BLOCK_TIME_GAIN) * send_window.BYTES_MIN
"""The size of the send window on a full link. An interruption can lose all blocks in it."""


@pytest.fixture
def world(tmp_path: Path) -> Iterator[Federation]:
    with federation(tmp_path) as made:
        made.bucket(BUCKET)
        yield made


def put(world: Federation, region: str, key: str, size: int = 100_000) -> dict[str, int]:
    world.s3[region].put_object(Bucket=BUCKET, Key=key, Body=content(key, size))
    return {key: size}


def everywhere(world: Federation, written: dict[str, int]) -> None:
    for region in world.s3:
        for key, size in written.items():
            world.arrives(region, BUCKET, key, content(key, size))


def test_nothing_is_sent_twice_when_the_link_is_long_and_narrow(world: Federation) -> None:
    world.dev("link", "delay", "eu", "us", "200")
    world.dev("link", "rate", "eu", "us", "125KB")
    written = put(world, "eu", "large", 5 * MIB) | put(world, "us", "back")
    for number in range(20):
        written |= put(world, "eu", f"small/{number}", 4096)
    everywhere(world, written)
    assert world.carried("eu", "us") < 7 * MIB


def test_objects_travel_one_way_when_only_one_region_can_call(world: Federation) -> None:
    world.dev("link", "one-way", "eu", "us")
    written = put(world, "us", "waits") | put(world, "eu", "passes", 5 * MIB)
    world.arrives("us", BUCKET, "passes", content("passes", 5 * MIB))
    world.heal()
    everywhere(world, written)


def test_nothing_is_lost_when_the_link_flaps(world: Federation) -> None:
    written: dict[str, int] = {}
    with Load(world.clusters["eu"], BUCKET) as load:
        for turn in range(10):
            with world.apart("eu", "us", *(["--reset"] if turn % 2 else [])):
                written |= put(world, "us", f"back/{turn}")
                until("writes go on", load.more(10))
            until("writes go on", load.more(10))
    load.check()
    everywhere(world, written | load.acknowledged)


def test_a_large_object_goes_on_where_it_was_when_interrupted_ten_times(world: Federation) -> None:
    size, path = LARGE_MIB * MIB, world.root / "large"
    assert size // 14 > 1.5 * RESENT_BYTES_MAX, "with so small an object, starting over would pass too"
    with path.open("wb") as stream:
        stream.writelines(content(str(number), MIB) for number in range(LARGE_MIB))
    world.dev("link", "rate", "eu", "us", f"{min(size // 40, 32 * MIB) // 1024}KiB")
    world.s3["eu"].upload_file(str(path), BUCKET, "large")
    path.unlink()
    for turn in range(1, 11):
        until("more of it travels", lambda turn=turn: world.carried("eu", "us") > size * turn // 14, seconds=600)
        world.cut("eu", "us", "--reset")
        world.dev("link", "one-way", "eu", "us")  # which keeps the rate
    world.heal()
    until("it has arrived", lambda: world.s3["us"].list_objects_v2(Bucket=BUCKET)["KeyCount"], seconds=1_800)
    pieces = world.s3["us"].get_object(Bucket=BUCKET, Key="large")["Body"].iter_chunks(MIB)
    assert [piece == content(str(number), MIB) for number, piece in enumerate(pieces)] == [True] * LARGE_MIB
    assert world.carried("eu", "us") < size * 1.01 + 10 * RESENT_BYTES_MAX


def test_regions_trust_each_other_when_their_authorities_were_rotated(world: Federation) -> None:
    for region in world.s3:
        world.dwctl(region, "cluster", "authority", "rotate", "--operators-within", "0", "--yes").good()
        world.dev("stop", region)
        world.dev("start", region)
        everywhere(world, put(world, "eu", f"{region}/out") | put(world, "us", f"{region}/back"))


def test_nothing_is_lost_when_sender_and_receiver_are_killed(tmp_path: Path) -> None:
    with federation(tmp_path, nodes=3) as world:
        with Load(world.clusters["eu"], world.bucket(BUCKET)) as load:
            for region, cluster in world.clusters.items():
                until("writes go on", load.more(30))
                leader = cluster.leader()
                world.dev("kill", f"{region}/{leader}")
                mark = world.carried("eu", "us") + 2 * MIB
                until("objects travel without it", lambda mark=mark: world.carried("eu", "us") > mark)
                world.dev("start", f"{region}/{leader}")
                cluster.wait_healthy()
        load.check()
        everywhere(world, load.acknowledged)


def test_sync_mends_a_region_when_it_is_back_with_older_disks(world: Federation) -> None:
    data, older = world.clusters["us"].data("n1"), world.root / "older"
    everywhere(world, put(world, "eu", "deleted"))
    world.dev("stop", "us")
    shutil.copytree(data, older)
    world.dev("start", "us")
    world.s3["eu"].delete_object(Bucket=BUCKET, Key="deleted")
    written = put(world, "eu", "theirs") | put(world, "us", "own")
    until("the regions are equal", lambda: world.dwctl("eu", "geo", "verify").good())
    world.dev("stop", "us")
    shutil.rmtree(data)
    older.rename(data)
    world.dev("start", "us")
    until("sync has mended it", lambda: world.dwctl("eu", "geo", "sync").good())
    everywhere(world, written)
    for region in world.s3:
        world.arrives(region, BUCKET, "deleted", None)


def test_buckets_become_one_when_their_owner_makes_both_while_regions_are_apart(world: Federation) -> None:
    with world.apart("eu", "us"):
        for name, s3 in world.s3.items():
            s3.create_bucket(Bucket="twin")
            for key in (name, "both"):
                s3.put_object(Bucket="twin", Key=key, Body=name.encode())

    def held() -> set[tuple[bytes | None, ...]]:
        return {tuple(world.read(name, "twin", key) for key in ("eu", "us", "both")) for name in world.s3}

    until("each has both keys, and the later write", lambda: held() == {(b"eu", b"us", b"us")})
    until("the earlier write is kept", lambda: world.dwctl("eu", "geo", "conflict", "list", "twin").json["conflicts"])
    assert not world.dwctl("us", "region", "accounts").json["buckets"]


def test_writes_wait_and_the_clock_is_named_when_a_region_is_a_minute_ahead(world: Federation) -> None:
    us, rules = world.clusters["us"], world.root / "faults.json"
    rules.write_text(json.dumps({"clock_ms": {us.node("n1")["id"]: 60_000}}))
    world.dev("stop", "us")
    processes.start(DevFolder(root=us.root), "n1", faulty_daemon("--faults", str(rules)))
    us.wait_healthy()
    everywhere(world, put(world, "eu", "punctual"))
    written = put(world, "us", "early") | put(world, "us", "both", 10)
    put(world, "eu", "both", 20)
    until("the clock is named", lambda: "ahead" in world.dwctl("us", "geo", "status").out)
    assert world.read("eu", BUCKET, "early") is None
    everywhere(world, written)
    until("the loser is kept", lambda: world.dwctl("eu", "geo", "conflict", "list", BUCKET).json["conflicts"])


def test_a_region_says_what_to_do_and_catches_up_when_its_certificate_has_expired(world: Federation) -> None:
    us = world.clusters["us"]
    config, usual = us.config("n1"), us.config("n1").read_text()
    world.dev("stop", "us")
    config.write_text(f"{usual}\n[identity]\ncertificate_minutes = 1\n")
    world.dev("start", "us")

    def ends_unix_ms() -> int:
        return identity.get_node_validity_period(
            identity.load(us.root / "n1" / "identity", clock=clock, although_expired=True)
        ).ends_unix_ms

    until("its certificate is short", lambda: ends_unix_ms() <= clock.unix_ms() + 60_000, seconds=180)
    with world.apart("eu", "us", "--reset"):
        written = put(world, "us", "unsent")
        world.dev("stop", "us")
    written |= put(world, "eu", "missed")
    until("eu misses it", lambda: "us unhealthy" in world.clusters["eu"].status()["regions"])
    config.write_text(usual)
    until("it has expired", lambda: ends_unix_ms() < clock.unix_ms(), seconds=180)
    world.dev("start", "us")
    everywhere(world, written)
    until("the healing is closed", lambda: "us healthy" in world.clusters["eu"].status()["regions"], seconds=180)


def test_a_fenced_region_opens_with_all_objects_when_it_is_back_with_older_disks(world: Federation) -> None:
    data, older = world.clusters["us"].data("n1"), world.root / "older"
    everywhere(world, put(world, "eu", "deleted"))
    world.dev("stop", "us")
    shutil.copytree(data, older)
    world.dev("start", "us")
    world.s3["eu"].delete_object(Bucket=BUCKET, Key="deleted")
    written = put(world, "eu", "theirs") | put(world, "us", "own")
    until("the regions are equal", lambda: world.dwctl("eu", "geo", "verify").good())
    world.dev("kill", "us")
    world.dwctl("eu", "failover", "region", "us", "--unplanned", "--force", "--yes").good()
    shutil.rmtree(data)
    older.rename(data)
    world.dev("start", "us")
    until("us is open", lambda: world.dwctl("eu", "region", "show", "us").json["state"] == "active", seconds=180)
    assert all(world.read("us", BUCKET, key) == content(key, size) for key, size in written.items())
    assert world.read("us", BUCKET, "deleted") is None
