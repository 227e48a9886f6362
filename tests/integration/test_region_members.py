"""Real regions that join by hand, are removed, and have only a witness to go by."""

from pathlib import Path

import pytest

from dwctl.dev import cluster as dev
from dwctl.dev.federation import start_relay
from dwctl.dev.federation_plan import FederationSpec, plan_federation
from dwctl.dev.layout import DevFolder, load_plan
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import until

pytestmark = pytest.mark.campaign
BUCKET = "shared"


def probe(world: Federation, region: str) -> int:
    return dev.fetch_http_status(load_plan(DevFolder(root=world.root / region)).nodes[0].admin, "/health/region")


def invitation(world: Federation, name: str) -> tuple[str, ...]:
    """Returns the words of dwctl that take up a new invitation of eu."""
    path = world.root / f"{len(list(world.root.glob('*.token')))}.token"
    path.touch(mode=0o600)
    path.write_text(world.dwctl("eu", "region", "invite", name).good().json["token"])
    return "region", "join", "--token-file", str(path), "--yes"


def test_a_region_joins_under_a_free_name_at_a_true_endpoint_and_is_ready_once_seeded(tmp_path: Path) -> None:
    world, folder = Federation(tmp_path, "eu,us", witness="", nodes=1), DevFolder(root=tmp_path)
    plan_federation(folder, FederationSpec(regions=("eu", "us"), witness="", nodes=1))
    try:
        start_relay(folder)
        for name in world.clusters:
            dev.start_planned_nodes(folder.region(name), load_plan(folder.region(name)), lambda _: None)
        eu, us = (load_plan(folder.region(name)).nodes[0] for name in world.clusters)
        for wrong in ("127.0.0.1:1", us.regions, eu.grpc, eu.s3):
            assert (
                "federation.endpoint_wrong" in world.dwctl("eu", "region", "init", "eu", "--endpoint", wrong, "-y").err
            )
        world.dwctl("eu", "region", "init", "eu", "--yes").good()
        world.dwctl("eu", "bucket", "create", BUCKET).good()
        world.dwctl("eu", "object", "put", BUCKET, "old", __file__).good()
        world.dwctl("eu", "region", "pause", "eu", "--yes").good()

        world.dwctl("us", "user", "create", "terraform").good()
        world.dwctl("us", "user", "set", "terraform", "--iam-api").good()  # so eu first checks the regions' versions
        replaced, join = invitation(world, "us"), invitation(world, "us")
        assert "federation.endpoint_wrong" in world.dwctl("us", *join, "--endpoint", eu.regions).err
        assert "federation.not_invited" in world.dwctl("us", *replaced).err
        joined = world.dwctl("us", *join, "--no-wait", json_out=False).good()
        assert "from eu: 1 change" in joined.err
        assert "federation.name_taken" in world.dwctl("us", "region", "invite", "eu").err
        assert probe(world, "us") == 503
        assert "(here, seeding)" in world.dwctl("us", "status", json_out=False).out
        world.dev("kill", "us")
        world.dev("start", "us")
        get = ("object", "get", BUCKET, "old", "-")
        until("us denies nothing", lambda: "geo.not_here_yet" in world.dwctl("us", *get, json_out=False).err)
        until("objects may travel", lambda: world.dwctl("eu", "region", "resume", "eu").good())
        assert not world.dwctl("us", *join).good().json["seeding"]
        assert probe(world, "us") == 200
        world.dwctl("us", "geo", "verify").good()
    finally:
        world.dev("down")


def test_a_region_stops_serving_when_it_was_removed_while_cut_off(tmp_path: Path) -> None:
    with federation(tmp_path) as world:
        world.bucket(BUCKET)
        with world.apart("eu", "us", "--reset"):
            world.dwctl("eu", "region", "remove", "us", "--force", "--yes").good()
            world.s3["us"].put_object(Bucket=BUCKET, Key="unsent", Body=b"kept")
        until("us has heard", lambda: "was removed" in world.clusters["us"].status()["regions"])
        world.dev("kill", "us")
        world.dev("start", "us")
        with pytest.raises(AssertionError, match=r"ServiceUnavailable.*was removed"):
            world.read("us", BUCKET, "unsent")
        assert probe(world, "us") == 503
        assert world.dwctl("us", "object", "get", BUCKET, "unsent", "-", json_out=False).good().out == "kept"

        world.dwctl("us", "region", "secede", "--yes").good()
        until("us takes writes", lambda: world.dwctl("us", "object", "put", BUCKET, "alone", __file__).good())
        assert [world.read(name, BUCKET, "unsent") for name in world.s3] == [None, b"kept"]
        assert [probe(world, name) for name in world.s3] == [200, 200]


def test_a_failover_waits_for_an_operator_when_only_the_witness_knows_of_an_invitation(tmp_path: Path) -> None:
    with federation(tmp_path, "eu,us,ap", witness="ap") as world:
        assert "federation.witness" in world.dwctl("ap", "region", "invite", "sa").err
        world.cut("eu", "us", "--reset")
        invitation(world, "sa")
        world.dev("kill", "eu")
        failover = ("failover", "region", "eu", "--unplanned", "--yes")
        fingerprint = world.dwctl("us", *failover).err.split("dwctl region believe ")[1].split("`")[0]
        world.dwctl("us", "region", "believe", fingerprint, "--yes").good()
        world.dwctl("us", *failover).good()
