"""The worker that keeps a node's certificate and its authorities in force."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from dwd.base.errors import Corrupt, Unavailable
from dwd.base.ids import NodeId
from dwd.meta.core.control.queries import Topology
from dwd.net.keys.keyring import new_keyring
from dwd.net.pki import identity as identities
from dwd.net.pki.authority import create_authority, encrypt_authority_key
from dwd.net.pki.credentials import generate_key_and_csr, load_private_key
from dwd.net.pki.trust import authority_name, build_ca_bundle
from dwd.node.identity.certificate import LEAVE_SECONDS_MAX
from dwd.runtime.worker import Progress
from tests.support.node.certificates import (
    DAY,
    RIGHT,
    World,
    world,
)
from tests.support.node.rows import CLUSTER, node_row, topology

__all__ = ["world"]  # a fixture


async def test_a_certificate_is_renewed_at_two_thirds_of_its_life(world: World) -> None:
    before = world.own.identity
    worker = world.worker()
    world.clock.advance(59 * DAY)
    assert await worker.work() is Progress.IDLE
    assert world.own.identity == before
    world.clock.advance(1 * DAY)
    assert await worker.work() is Progress.IDLE
    after = world.own.identity
    assert world.days_left() == pytest.approx(90, abs=0.1)
    assert load_private_key(after.credential.key) != load_private_key(before.credential.key)
    assert identities.load(world.directory, clock=world.clock) == after
    assert world.server.credentials == [after.credential] == world.channels.credentials
    assert world.channels.leave_seconds == [LEAVE_SECONDS_MAX]


async def test_what_runs_is_left_no_longer_than_the_old_certificate_lasts(world: World) -> None:
    world.clock.advance(90 * DAY - 60)
    await world.worker().work()
    assert world.channels.leave_seconds == [58.0]


async def test_a_certificate_of_long_ago_is_shortened(world: World) -> None:
    request = generate_key_and_csr()
    long = world.authority.sign_node(request.request, NodeId(1), clock=world.clock, lasting=timedelta(days=1_095))
    await world.own.install(certificate=long, key=request.key)
    await world.worker().work()
    assert world.days_left() == pytest.approx(90, abs=0.1)


@pytest.mark.parametrize("nobody", [None, topology(node_row(2)), topology(node_row(1), cluster=False)])
async def test_nothing_is_signed_for_a_node_that_is_no_member(world: World, nobody: Topology | None) -> None:
    world.topology = nobody
    world.clock.advance(80 * DAY)
    assert await world.worker().work() is Progress.IDLE
    assert world.server.credentials == []


async def test_a_wrong_clock_dates_no_certificate(world: World) -> None:
    world.clock.advance(80 * DAY)
    world.clock_status = replace(RIGHT, off=True)
    worker = world.worker()
    with pytest.raises(Unavailable) as caught:
        await worker.work()
    assert caught.value.code == "node.clock_off"
    assert "clock is wrong" in world.own.get_status().failing
    world.clock_status = RIGHT
    await worker.work()
    assert world.own.get_status().failing == ""
    assert world.days_left() == pytest.approx(90, abs=0.1)


async def test_the_clocks_of_others_are_heard_first_while_there_is_time(world: World) -> None:
    world.clock_status = replace(RIGHT, offset_seconds=None, known=1)
    worker = world.worker()
    world.clock.advance(65 * DAY)
    assert await worker.work() is Progress.THROTTLED
    world.clock.advance(10 * DAY)
    assert await worker.work() is Progress.IDLE
    assert world.days_left() == pytest.approx(90, abs=0.1)


async def test_failure_is_shown_without_a_secret_and_the_old_certificate_stays(world: World) -> None:
    before = world.own.identity
    assert world.topology is not None
    assert world.topology.cluster is not None
    spoilt = encrypt_authority_key(new_keyring(), world.authority)
    world.topology = replace(world.topology, cluster=replace(world.topology.cluster, sealed_authority_key=spoilt))
    world.clock.advance(80 * DAY)
    with pytest.raises(Corrupt):
        await world.worker().work()
    assert world.own.get_status().failing
    assert "PRIVATE" not in world.own.get_status().failing
    assert world.own.identity == before
    assert world.own.check() == ""
    world.clock.advance(10 * DAY)
    assert "expired" in world.own.check()


async def test_another_authority_is_trusted_before_it_signs_and_the_old_one_only_while_needed(world: World) -> None:
    other = create_authority(CLUSTER, clock=world.clock)
    world.names_authorities(other)
    world.fresh = False
    worker = world.worker()
    await worker.work()
    both = build_ca_bundle((other.certificate, world.authority.certificate))
    assert [one.authority for one in world.server.credentials] == [both, both]
    assert identities.issuer_name(world.own.identity) == authority_name(other.certificate)
    await worker.work()
    assert len(world.server.credentials) == 2, "an old copy of control takes nobody's trust away"
    world.fresh = True
    await worker.work()
    assert world.own.identity.credential.authority == build_ca_bundle((other.certificate,))
    assert identities.load(world.directory, clock=world.clock) == world.own.identity


async def test_replayed_log_brings_back_neither_the_signature_nor_the_trust_of_a_dropped_authority(
    world: World,
) -> None:
    world.clock.advance(DAY)
    new = create_authority(CLUSTER, clock=world.clock)
    world.names_authorities(new)
    for _ in range(2):  # it signs with the new one, and then drops the old one
        await world.worker().work()
    rotated, world.fresh = world.own.identity, False
    for replayed in ((world.authority,), (world.authority, new), (new, world.authority)):
        world.names_authorities(*replayed)
        await world.worker().work()
        assert world.own.identity == rotated


async def test_an_authority_that_control_names_is_trusted_beside_the_one_that_signs(world: World) -> None:
    other = create_authority(CLUSTER, clock=world.clock)
    world.names_authorities(world.authority, other)
    await world.worker().work()
    assert world.own.identity.credential.authority == build_ca_bundle((world.authority.certificate, other.certificate))
    assert identities.issuer_name(world.own.identity) == authority_name(world.authority.certificate)
    assert world.days_left() == pytest.approx(90, abs=0.1), "nothing was signed anew"
    assert len(world.server.credentials) == 1


async def test_after_a_recovery_the_cluster_is_met_first_and_the_certificate_begins_as_the_one_before(
    world: World,
) -> None:
    request = generate_key_and_csr()
    began = datetime.fromtimestamp(world.clock.unix_ms() // 1000, UTC)
    world.clock.advance(400 * DAY)
    for_a_day = world.authority.sign_node(
        request.request, NodeId(1), clock=world.clock, lasting=timedelta(days=1), since=began
    )
    await world.own.install(certificate=for_a_day, key=request.key)
    world.recovered_since, world.fresh = began, False
    worker = world.worker()
    assert await worker.work() is Progress.THROTTLED
    world.fresh = True
    assert await worker.work() is Progress.IDLE
    assert world.days_left() == pytest.approx(90, abs=0.1)
    assert identities.get_node_validity_period(world.own.identity).begins_unix_ms == int(began.timestamp() * 1000)


async def test_a_recovered_certificate_is_renewed_alone_before_it_ends(world: World) -> None:
    world.recovered_since, world.fresh = datetime.fromtimestamp(world.clock.unix_ms() // 1000, UTC), False
    world.clock.advance(90 * DAY - 5 * 3_600)
    assert await world.worker().work() is Progress.IDLE
    assert world.days_left() == pytest.approx(90, abs=0.1)
