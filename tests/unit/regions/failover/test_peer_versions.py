"""A region that has not finalized release 1.5 stays a member, but nothing replicates to or from it."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.errors import PermissionDenied, SafetyRefused, Unavailable, VersionRefused
from dwd.regions.accounts.messages import AskKeyStates, KeyStates
from dwd.regions.failover.core.health_matrix import Health
from dwd.regions.failover.messages import AskActiveVersion, Probe
from dwd.regions.failover.peer_versions import OUTDATED, SUPPORTED_SECONDS, VersionedLinks
from dwd.regions.membership import enrolment
from dwd.regions.membership.admission import FENCED
from dwd.regions.membership.messages import Application
from dwd.regions.membership.ports import UNKNOWN_METHOD
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import federation
from tests.support.fakes.waiting import until

FINALIZED_1_4, FINALIZED_1_5 = 21, 22


@pytest.fixture
async def pair(tmp_path, monkeypatch):
    """Region eu checks the version of region us, which `version` sets. `now` is the time of that check."""
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        pair = SimpleNamespace(eu=eu, us=us, wires=world.wires, version=FINALIZED_1_4, now=0.0)
        pair.links = VersionedLinks(eu.parts.links, SimpleNamespace(monotonic=lambda: pair.now))
        pair.ask = lambda request: pair.links.ask(us.region, request, deadline=soon())
        monkeypatch.setattr(us.meta, "version", lambda _group: pair.version)
        yield pair


@pytest.mark.parametrize("lacks_the_request", [False, True])
async def test_requests_in_both_directions_wait_until_the_region_has_finalized(pair, lacks_the_request):
    def answer_as_release_1_3(_source, _target, request):
        if lacks_the_request and pair.version < FINALIZED_1_5 and isinstance(request, AskActiveVersion):
            raise VersionRefused(UNKNOWN_METHOD, "no such method")
        return request

    pair.wires.meddle = answer_as_release_1_3
    pair.links.serve(AskKeyStates, handler := AsyncMock(return_value=KeyStates()))
    directions = (pair.ask, lambda request: pair.us.parts.links.ask(pair.eu.region, request, deadline=soon()))
    for ask in directions:
        with pytest.raises(Unavailable, match="region us waits") as refusal:
            await ask(AskKeyStates())
        assert (refusal.value.code, "dwctl upgrade finalize" in refusal.value.hint) == (OUTDATED, True)
        await ask(Probe())
    handler.assert_not_awaited()
    pair.version, pair.now = FINALIZED_1_5, 5.0
    assert [(await ask(AskKeyStates())).keys for ask in directions] == [(), ()]


async def test_version_is_asked_rarely_and_a_rollback_is_noticed(pair):
    pair.version = FINALIZED_1_5
    for _ in range(3):
        await pair.ask(AskKeyStates())
    assert sum(isinstance(request, AskActiveVersion) for _, _, request in pair.wires.carried) == 1
    pair.version, pair.now = FINALIZED_1_4, SUPPORTED_SECONDS
    assert await pair.links.is_outdated(pair.us.region, soon())


async def test_silent_region_is_judged_only_by_its_last_answer(pair):
    pair.version = FINALIZED_1_5
    pair.wires.cut("eu", "us")
    with pytest.raises(Unavailable, match="does not answer"):
        await pair.links.is_outdated(pair.us.region, soon())
    pair.wires.heal()
    assert not await pair.links.is_outdated(pair.us.region, soon())
    pair.wires.cut("eu", "us")
    pair.now = SUPPORTED_SECONDS
    assert not await pair.links.is_outdated(pair.us.region, soon())


async def test_region_that_cannot_be_called_is_served_and_not_asked_for_each_request(pair):
    attempts = []

    def lose_questions(_source, _target, request):
        if isinstance(request, AskActiveVersion):
            attempts.append(request)
            raise Unavailable("federation.unreachable", "the link works one way")
        return request

    pair.wires.meddle = lose_questions
    pair.links.serve(AskKeyStates, handler := AsyncMock(return_value=KeyStates()))
    for _ in range(3):
        await pair.us.parts.links.ask(pair.eu.region, AskKeyStates(), deadline=soon())
    assert (handler.await_count >= 3, len(attempts)) == (True, 1)


@pytest.mark.slow
async def test_health_says_what_to_do_and_takes_the_region_for_alive(pair):
    prober, region = pair.eu.parts.failover.prober, pair.us.region
    prober.is_outdated = pair.links.is_outdated
    await until(lambda: prober.latest and "upgrade it to 1.5" in "".join(prober.latest.health(region)[1]))
    assert (prober.latest.health(region)[0], prober.latest.list_unreachable()) == (Health.DEGRADED, [])


async def test_outdated_cluster_neither_joins_nor_admits(pair, monkeypatch):
    own, authorities = pair.eu.parts.enrolment, pair.us.region.authorities
    application = Application(
        cluster="f" * 32, endpoints=("ap:1",), authorities=authorities, has_buckets=False, version=FINALIZED_1_4
    )
    with pytest.raises(SafetyRefused, match="joining cluster runs a release before"):
        await own.admit("token", application)
    monkeypatch.setattr(
        enrolment, "send_join_request", AsyncMock(side_effect=PermissionDenied("federation.method", ""))
    )
    monkeypatch.setattr(enrolment, "decode_token", Mock())
    meta = Mock(wraps=pair.eu.meta)
    meta.view.federation.return_value = None
    with pytest.raises(SafetyRefused, match="inviting region runs a release before"):
        await replace(own, meta=meta).join("t", (), merged=(), take_settings=AsyncMock(), deadline=soon())


async def test_first_start_is_refused_beside_an_outdated_region(pair):
    with pytest.raises(VersionRefused, match="region us has not finalized"):
        await pair.links.require_none_outdated([pair.us.region])
    pair.version, pair.now = FINALIZED_1_5, 5.0
    await pair.links.require_none_outdated([pair.us.region])


async def test_fenced_region_still_sends_what_its_peer_accepts(pair):
    def fence(_source, _target, request):
        if isinstance(request, AskActiveVersion):
            raise PermissionDenied(FENCED, "this region was failed over")
        return request

    pair.wires.meddle = fence
    assert (await pair.ask(AskKeyStates())).keys == ()
