"""Links over real gRPC: who is taken for whom."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.errors import DwError, NotFound, PermissionDenied, Unavailable, VersionRefused
from dwd.base.ids import ClusterId, NodeId, RegionId
from dwd.base.regions import Federation, FederationConfig, Region, RegionState
from dwd.meta.core.versions import OLDEST_SERVED
from dwd.meta.region_routes import UNIDENTIFIED
from dwd.net.pki.authority import Authority, create_authority
from dwd.net.pki.credentials import Credential, generate_key_and_csr
from dwd.net.rpc.calls import call
from dwd.regions.failover.messages import ActiveVersion, AskActiveVersion
from dwd.regions.failover.peer_versions import VersionedLinks
from dwd.regions.membership.messages import CharterNews, Greeting
from dwd.regions.membership.ports import Ask
from dwd.regions.membership.rpc.links import GrpcLinks
from dwd.regions.replication.messages import Offer
from dwd.regions.replication.object_replicator import require_counted
from dwd.testing.fault_proxy import FaultProxy
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.waiting import PATIENCE_SECONDS, until

EU, US, AP, STRANGER = (create_authority(ClusterId(f"{number:032x}"), clock=CLOCK) for number in range(1, 5))
HELLO, OFFER = Greeting(revision=1), Offer(bucket="b", identity=1, versions=())
make_links = partial(GrpcLinks, check_request=lambda _: None)


def node_of(authority: Authority) -> Credential:
    request = generate_key_and_csr()
    certificate = authority.sign_node(request.request, NodeId(7), clock=CLOCK)
    return Credential(
        cluster_id=authority.cluster_id, authority=authority.certificate, certificate=certificate, key=request.key
    )


class Listening:
    """Region eu, which answers a greeting with the number of the region that it took the caller for."""

    def __init__(self) -> None:
        self.regions = [
            Region(number=RegionId(number), name=name, cluster=one.cluster_id, authorities=one.certificate.decode())
            for number, (name, one) in enumerate((("eu", EU), ("us", US), ("ap", AP)), start=1)
        ]
        self.caller = self.federation(1)
        self.address = ""
        self.links = make_links(
            listen="127.0.0.1:0", proxies={}, credential=node_of(EU), federation=self.federation, clock=CLOCK
        )

        async def greeted(sender: Region, _: Greeting) -> CharterNews:
            return CharterNews(revision=sender.number)

        async def offered(_sender: Region, _: Offer) -> None:
            raise NotFound("test.heard", "the handler ran")

        self.links.serve(Greeting, greeted)
        self.links.serve(Offer, offered)
        self.links.serve(AskActiveVersion, AsyncMock(return_value=ActiveVersion(version=OLDEST_SERVED)))

    def federation(self, own: int = 0) -> Federation:
        return Federation(
            own=self.regions[own], charter=FederationConfig(identity="f", revision=1, regions=tuple(self.regions))
        )

    def change_us(self, **how: Any) -> None:
        self.regions[1] = replace(self.regions[1], **how)
        self.links.reload_federation()

    async def asked[A](
        self, credential: Credential, request: Ask[A], *, meant: int = 0, also: tuple[str, ...] = ()
    ) -> A:
        links = make_links(listen="", proxies={}, credential=credential, federation=lambda: self.caller, clock=CLOCK)
        try:
            region = replace(self.regions[meant], endpoints=(self.address, *also))
            return await links.ask(region, request, deadline=soon())
        finally:
            await links.close()


@pytest.fixture
async def eu() -> AsyncIterator[Listening]:
    made = Listening()
    made.address = f"127.0.0.1:{await made.links.start()}"
    yield made
    await made.links.close()


async def test_caller_is_the_region_whose_authority_signed_for_it(eu: Listening) -> None:
    assert [(await eu.asked(node_of(one), HELLO)).revision for one in (US, AP)] == [2, 3]


IMPOSTORS = {
    "a stranger": (node_of(replace(STRANGER, cluster_id=US.cluster_id)), "federation.unreachable"),
    "one region as another": (node_of(replace(AP, cluster_id=US.cluster_id)), "security.wrong_cluster"),
    "an operator": (US.issue_operator("ann", clock=CLOCK), "federation.stranger"),
    "a token of another region": (US.issue_join("t", clock=CLOCK, minutes=600), "federation.stranger"),
    "a token of this region": (EU.issue_join("t", clock=CLOCK, minutes=600), "federation.method"),
}


@pytest.mark.parametrize("who", IMPOSTORS)
async def test_nobody_else_is_answered(eu: Listening, who: str) -> None:
    credential, code = IMPOSTORS[who]
    with pytest.raises(DwError) as raised:
        await eu.asked(credential, HELLO)
    assert raised.value.code == code


async def test_nothing_is_sent_when_another_region_answers_at_the_endpoint(eu: Listening) -> None:
    with pytest.raises(Unavailable):
        await eu.asked(node_of(US), HELLO, meant=2)


async def test_fenced_or_removed_region_may_only_ask_for_the_news(eu: Listening) -> None:
    with pytest.raises(NotFound):
        await eu.asked(node_of(US), OFFER)
    eu.change_us(epoch=2)
    with pytest.raises(Unavailable, match=r"federation\.fenced"):
        await eu.asked(node_of(US), OFFER)
    eu.change_us(state=RegionState.REMOVED)
    with pytest.raises(PermissionDenied):
        await eu.asked(node_of(US), OFFER)
    assert (await eu.asked(node_of(US), HELLO)).revision == 2


@pytest.mark.parametrize("learns_at", range(3))
async def test_fenced_region_delivers_nothing_whenever_it_learns_of_its_failover(
    eu: Listening, learns_at: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The region's view is read for the version query's epoch, for the offer's epoch, and for the check."""
    eu.change_us(epoch=2)
    reads = []

    def has_learned() -> bool:
        reads.append(None)
        return len(reads) > learns_at

    monkeypatch.setattr("dwd.regions.replication.object_replicator.awaited_count", lambda _: has_learned() or None)
    links = GrpcLinks(
        listen="",
        proxies={},
        credential=node_of(US),
        federation=lambda: eu.federation(1) if has_learned() else eu.caller,
        clock=CLOCK,
        check_request=partial(require_counted, Mock()),
    )
    region = replace(eu.regions[0], endpoints=(eu.address,))
    try:
        with pytest.raises(Unavailable, match=r"geo\.counting"):
            await VersionedLinks(links, CLOCK).ask(region, OFFER, deadline=soon())
    finally:
        await links.close()


async def test_new_authority_is_trusted_once_the_charter_names_it(eu: Listening) -> None:
    new = create_authority(US.cluster_id, clock=CLOCK)
    eu.change_us(authorities=(US.certificate + new.certificate).decode())
    assert [(await eu.asked(node_of(one), HELLO)).revision for one in (US, new)] == [2, 2]


async def test_next_endpoint_is_asked_when_one_is_dead(eu: Listening) -> None:
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        assert (await eu.asked(node_of(US), HELLO, also=(f"127.0.0.1:{dead.getsockname()[1]}",))).revision == 2


async def test_region_is_too_old_for_a_request_only_when_all_its_endpoints_are(eu: Listening) -> None:
    older = make_links(listen="127.0.0.1:0", proxies={}, credential=node_of(EU), federation=eu.federation, clock=CLOCK)
    address = f"127.0.0.1:{await older.start()}"
    try:
        assert (await eu.asked(node_of(US), HELLO, also=(address,))).revision == 2
        await eu.links.close()
        with pytest.raises(Unavailable):
            await eu.asked(node_of(US), HELLO, also=(address,))
        eu.address = address
        with pytest.raises(VersionRefused):
            await eu.asked(node_of(US), HELLO)
    finally:
        await older.close()


async def test_endpoint_at_a_forbidden_address_is_never_dialled(eu: Listening) -> None:
    allowed, eu.address = eu.address, eu.address.replace("127.0.0.1", "0.0.0.0")
    with pytest.raises(Unavailable, match="is not allowed"):
        await eu.asked(node_of(US), HELLO)
    assert "is not allowed" in await eu.links.probe_listener(eu.address)
    assert (await eu.asked(node_of(US), HELLO, also=(allowed,))).revision == 2


async def test_an_endpoint_passes_only_when_it_leads_to_the_own_cluster(
    eu: Listening, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.regions.membership.rpc.links.KNOCK_SECONDS", 60)
    us = make_links(listen="", proxies={}, credential=node_of(US), federation=lambda: None, clock=CLOCK)
    assert not await eu.links.probe_listener(eu.address)
    assert await us.probe_listener(eu.address)
    assert await eu.links.probe_listener("127.0.0.1:1")


async def test_only_object_data_may_outlast_its_deadline(eu: Listening, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.regions.membership.rpc.links.call", calls := AsyncMock(wraps=call))
    await eu.asked(node_of(US), HELLO)
    with pytest.raises(NotFound):
        await eu.asked(node_of(US), OFFER)
    assert [made.kwargs["seconds"] > 3_600 for made in calls.call_args_list] == [False, True]


async def test_next_endpoint_is_asked_after_an_error_of_one_node(
    eu: Listening, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.regions.membership.rpc.links.call", calls := AsyncMock(wraps=call))
    monkeypatch.setattr(Offer, "node_errors", ("test.heard",))
    with pytest.raises(NotFound):
        await eu.asked(node_of(US), OFFER, also=(eu.address,))
    assert calls.await_count == 2


@pytest.mark.parametrize(("nodes", "stripes"), [(1, 2 * 3), (24, 2), (100, 0)])
async def test_large_requests_get_connections_of_their_own_as_far_as_the_listener_has_room(
    eu: Listening, monkeypatch: pytest.MonkeyPatch, nodes: int, stripes: int
) -> None:
    monkeypatch.setattr("dwd.regions.membership.rpc.links.STRIPE_REQUESTS", 1)
    links = make_links(
        listen="",
        proxies={},
        credential=node_of(US),
        federation=lambda: eu.caller,
        clock=CLOCK,
        count_nodes=lambda: nodes,
    )
    region, large = replace(eu.regions[0], endpoints=(eu.address,)), replace(OFFER, bucket="b" * 20_000)
    try:
        for offers in ([OFFER], [large] * 3, [large] * 3):
            calls = (links.ask(region, offer, deadline=soon()) for offer in offers)
            assert {error.code for error in await asyncio.gather(*calls, return_exceptions=True)} == {"test.heard"}
        assert len(links._channels) == 1 + stripes
    finally:
        await links.close()


@asynccontextmanager
async def two_endpoints(eu: Listening, silent: set[int]) -> AsyncIterator[tuple[GrpcLinks, Region]]:
    """Yields links to eu, whose endpoints 1 and 2 drop all packets while they are in `silent`."""
    directory = Mock(address=lambda _: eu.address)
    proxy = FaultProxy(NodeId(0), directory, is_cut=lambda *ends: bool(silent & set(ends)), delay_seconds=lambda *_: 0)
    links = make_links(listen="", proxies={}, credential=node_of(US), federation=lambda: eu.caller, clock=CLOCK)
    try:
        yield links, replace(eu.regions[0], endpoints=(proxy.address(NodeId(1)), proxy.address(NodeId(2))))
    finally:
        await links.close()
        await proxy.close()


@pytest.mark.slow
async def test_transfers_continue_when_an_endpoint_goes_silent(eu: Listening) -> None:
    silent: set[int] = set()
    async with two_endpoints(eu, silent) as (links, region):

        async def offer_to_both() -> None:
            async with asyncio.timeout(PATIENCE_SECONDS):  # the connection itself times out after two minutes
                calls = (links.ask(region, OFFER, deadline=soon()) for _ in region.endpoints)
                assert [error.code for error in await asyncio.gather(*calls, return_exceptions=True)] == [
                    "test.heard"
                ] * 2

        await offer_to_both()
        silent.add(1)
        await offer_to_both()
        assert await links._rank_for_stream(region) == list(reversed(region.endpoints))
        silent.symmetric_difference_update({1, 2})
        await until(lambda: links._endpoints._endpoints[region.endpoints[0]].answered_at > 0)
        await offer_to_both()


@pytest.mark.slow
async def test_fallback_is_used_only_while_the_endpoint_is_silent(eu: Listening) -> None:
    silent: set[int] = set()
    async with two_endpoints(eu, silent) as (links, both):
        region, fallback = replace(both, endpoints=both.endpoints[:1]), both.endpoints[1]
        links.list_fallbacks = lambda _: [fallback]
        for _ in range(4):
            with pytest.raises(NotFound):
                await links.ask(region, OFFER, deadline=soon())
        assert not [key for key in links._channels if key.address == fallback and key.bulk]
        silent.add(1)
        with pytest.raises(NotFound):
            async with asyncio.timeout(PATIENCE_SECONDS):
                await links.ask(region, OFFER, deadline=soon())
        assert await links._rank_for_stream(region) == [fallback, *region.endpoints]


async def test_node_of_an_earlier_release_answers_unidentified(eu: Listening) -> None:
    us = make_links(listen="", proxies={}, credential=node_of(US), federation=lambda: eu.caller, clock=CLOCK)
    assert await us.identify_node(eu.regions[0], eu.address, PATIENCE_SECONDS) == UNIDENTIFIED
    assert await us.identify_node(eu.regions[2], eu.address, PATIENCE_SECONDS) is None
