"""What probes and scrapers get, without a token and however busy the node is."""

from collections.abc import AsyncIterator

import pytest

from dwd.api.rest.options import RestOptions
from dwd.api.rest.probes import build_fallback_probe, region_probes
from dwd.base.errors import Unavailable
from dwd.base.regions import Federation, FederationConfig, Region, RegionState
from dwd.runtime.observability.health import Health
from tests.support.fakes.rest import Rest, rest


@pytest.fixture
async def running() -> AsyncIterator[Rest]:
    async with rest() as made:
        yield made


@pytest.mark.parametrize(
    ("wrong", "live", "ready"),
    [({}, 200, 200), ({"leader": "nobody leads"}, 200, 503), ({"loop": "it hangs"}, 200, 503)],
)
async def test_probe_fails_with_its_reasons_when_a_check_does(
    running: Rest, wrong: dict[str, str], live: int, ready: int
) -> None:
    running.health.add_startup_check("loop", lambda: wrong.get("loop", ""))
    running.health.add_readiness_check("leader", lambda: wrong.get("leader", ""))
    for path, expected in (("/health/live", live), ("/health/ready", ready)):
        answer = await running.call("GET", path, token="")
        reasons = [] if expected == 200 else [f"{name}: {why}" for name, why in wrong.items()]
        assert (answer.status, answer.headers["Content-Type"]) == (expected, "application/json")
        assert answer.json == {"status": "pass" if expected == 200 else "fail", "reasons": reasons}


@pytest.mark.parametrize(("percent", "region"), [(0, 503), (5, 200), (100, 200)])
async def test_weight_stands_in_the_status_line_and_the_region_fails_when_it_is_none(percent: int, region: int) -> None:
    async def weight() -> int:
        return percent

    async with rest(more=region_probes(Health(), lambda: None, weight, lambda _: "")) as running:
        async with running.session.get(f"http://127.0.0.1:{running.port}/health/weight") as answer:
            assert (answer.status, answer.reason, await answer.json()) == (200, f"{percent}%", {"percent": percent})
        assert (await running.call("GET", "/health/region", token="")).status == region


@pytest.mark.parametrize(
    ("own", "behind", "status"),
    [
        ({}, "", 200),
        ({"state": RegionState.DRAINING}, "", 200),
        ({"successor": 2}, "", 200),
        ({}, "it lacks changes", 503),
        ({"state": RegionState.FENCED}, "", 503),
        ({"seeding": True}, "", 503),
        ({"witness": True}, "", 503),
    ],
)
async def test_fallback_fails_in_a_region_that_lacks_data(own, behind, status) -> None:
    regions = (Region(number=1, name="eu", **own), Region(number=2, name="us"))
    federation = Federation(own=regions[0], charter=FederationConfig(identity="f", revision=1, regions=regions))
    async with rest(more=(build_fallback_probe(Health(), lambda: federation, lambda _: behind),)) as running:
        assert (await running.call("GET", "/health/fallback", token="")).status == status


async def test_probes_answer_when_too_many_requests_are_in_progress() -> None:
    async with rest(RestOptions(port=0, requests_max=0)) as running:
        assert (await running.call("GET", "/api/v1/blobs")).code == "rest.busy"
        assert (await running.call("GET", "/health/live", token="")).status == 200


async def test_listening_is_refused_with_the_address_when_it_is_taken(running: Rest) -> None:
    with pytest.raises(Unavailable, match=f"127.0.0.1:{running.port}") as caught:
        async with rest(RestOptions(port=running.port)):
            pass
    assert caught.value.code == "rest.cannot_listen"
    assert "[listen] admin" in caught.value.hint


async def test_address_is_free_again_when_stopped(running: Rest) -> None:
    await running.server.stop()
    async with rest(RestOptions(port=running.port)) as second:
        assert second.port == running.port
