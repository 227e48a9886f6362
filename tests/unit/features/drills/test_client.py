"""The client of a drill and its balancer, in virtual time."""

import asyncio
from pathlib import Path

import pytest

from dwd.base.errors import Unavailable
from dwd.features.drills.scenarios.region_failover import (
    CHECK_SECONDS,
    CHECKS_IN_A_ROW,
    PROBES,
    Balancer,
    Client,
    run_in_background,
)
from tests.support.fakes.virtual_time import VirtualClock, run_virtually

CONFIGURATION = Path(__file__).parents[4] / "deploy/haproxy/regions.cfg"


@pytest.mark.parametrize(
    ("east", "west", "region", "gap"),
    [
        ("sound", "sound", "east", 0.1),
        ("silent", "sound", "west", 8.5),
        ("closed", "sound", "west", 3.1),
        ("diverts", "sound", "west", 0.1),
        ("silent", "diverts", "west", 8.5),
        ("silent", "silent", "", 20),
    ],
)
def test_client_follows_the_probes_and_keeps_its_longest_gap(east: str, west: str, region: str, gap: float) -> None:
    states = {"east": "sound", "west": "sound"}

    async def passes(name: str, probe: str) -> bool:
        if states[name] == "silent":
            await asyncio.Event().wait()
        return states[name] == "sound" or probe == "/health/fallback"

    async def write() -> str:
        await passes(name := balancer.choose(), "")
        if states[name] == "closed":
            raise Unavailable("test.closed", "it takes no writes")
        return name

    async def play() -> None:
        client = Client(VirtualClock(), write)
        async with run_in_background(balancer.run(), client.run()):
            await asyncio.sleep(1.05)
            states.update(east=east, west=west)
            await asyncio.sleep(20)
            assert await client.is_served_by(region)
            states.update(east="sound", west="sound")
            assert client.gap_seconds == pytest.approx(gap, abs=0.15)
            await asyncio.sleep(10)
            assert await client.is_served_by("east")

    balancer = Balancer(("east", "west"), passes)
    run_virtually(play())


def test_balancer_checks_as_the_shipped_configuration_does() -> None:
    text = CONFIGURATION.read_text()
    assert tuple(line.split()[-1] for line in text.splitlines() if "httpchk" in line) == PROBES
    assert text.count(f"inter {CHECK_SECONDS:g}s fall {CHECKS_IN_A_ROW} rise {CHECKS_IN_A_ROW}") == len(PROBES)
