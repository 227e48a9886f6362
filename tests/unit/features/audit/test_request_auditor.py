"""Floods of refusals, uses of keys, and plug-ins that fail."""

import re

import pytest

from dwd.base.errors import Busy, InvalidArgument, PermissionDenied, Unauthenticated
from dwd.features.audit.recording.hook.request_auditor import (
    KEY_USE_SECONDS,
    REFUSALS_SECONDS,
    SINGLES_MAX,
    SINGLES_PER_SOURCE,
    SOURCES_MAX,
    STRANGERS_BYTES_A_PERIOD,
    STRANGERS_BYTES_MAX,
    STRANGERS_IN_VAIN_MAX,
)
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.node.gateway_workers.requests import FinishedRequests, decode_finished, is_suspect
from tests.unit.net.middleware.conftest import Watched

WRONG = Unauthenticated("s3.invalid_access_key", "wrong")


@pytest.fixture
def watched() -> Watched:
    return Watched()


def counts(watched: Watched) -> list[int]:
    return [int(found[1]) if (found := re.match(r"count=(\d+)", one.detail)) else 1 for one in watched.trail.acts]


async def test_flood_from_one_address_is_counted(watched: Watched) -> None:
    for number in range(2_000):
        watched.middleware.refuse(
            Request(door=Interface.S3, address="10.0.0.1", credential=f"K{number}", bucket="b"), WRONG
        )
    watched.clock.advance(REFUSALS_SECONDS)
    await watched.witness.work()
    assert counts(watched) == [1] * SINGLES_PER_SOURCE + [2_000 - SINGLES_PER_SOURCE]
    last = watched.trail.acts[-1]
    assert (last.address, last.bucket, last.credential) == ("10.0.0.1", "b", "")


def test_query_that_has_read_something_cannot_hide_among_refusals(watched: Watched) -> None:
    for size in (*[0] * 2 * SINGLES_PER_SOURCE, 7):
        query = Request(door=Interface.REST, who="user/eve", effect=Effect.QUERY, target=f"select {size}", size=size)
        watched.middleware.refuse(query, PermissionDenied("objects.access_denied", "no"))
    assert [one.target for one in watched.trail.acts if one.target] == ["select 0"] * SINGLES_PER_SOURCE + ["select 7"]


def test_flood_from_many_addresses_is_bounded_and_hides_no_known_caller(watched: Watched) -> None:
    for number in range(3 * SOURCES_MAX):
        watched.middleware.refuse(Request(door=Interface.S3, address=f"2001:db8::{number:x}"), WRONG)
    watched.middleware.refuse(
        Request(door=Interface.CONSOLE, who="operator/eve", key="k"), PermissionDenied("access.role", "no")
    )
    assert watched.trail.acts[-1].user == "operator/eve"
    watched.witness.close_period()
    assert sum(counts(watched)) == 3 * SOURCES_MAX + 1
    assert len(watched.trail.records) <= SINGLES_MAX + SOURCES_MAX + 2


def test_strangers_add_little_to_the_trail_however_long_they_go_on(watched: Watched) -> None:
    def minute() -> int:
        before = len(watched.trail.records)
        for number in range(300):
            request = Request(door=Interface.S3, address=f"2001:db8::{number:x}", key="\U0001f600" * 1_024)
            watched.middleware.refuse(request, WRONG)
        watched.witness.close_period()
        return sum(len(one.body) for one in watched.trail.records[before:])

    assert sum(minute() for _ in range(5)) < 1.1 * STRANGERS_BYTES_MAX + 5 * STRANGERS_BYTES_A_PERIOD
    assert sum(counts(watched)) == 5 * 300
    for _ in range(STRANGERS_BYTES_MAX // STRANGERS_BYTES_A_PERIOD):
        watched.witness.close_period()
    watched.middleware.refuse(Request(door=Interface.S3, address="10.0.0.1", key="k"), WRONG)
    assert watched.trail.acts[-1].target == "k"


async def test_strangers_cannot_fill_the_trail_by_announcing_changes(watched: Watched) -> None:
    async def write(who: str) -> None:
        async with watched.middleware.wrap_request(
            Request(door=Interface.S3, who=who, effect=Effect.WRITE, bucket="strict")
        ):
            raise PermissionDenied("objects.access_denied", "no")

    for _ in range(STRANGERS_IN_VAIN_MAX):
        with pytest.raises(PermissionDenied):
            await write("")
    with pytest.raises(Busy):
        await write("")
    with pytest.raises(PermissionDenied):
        await write("user/ann")


async def test_failures_of_a_stranger_are_counted_too(watched: Watched) -> None:
    for _ in range(2 * SINGLES_PER_SOURCE):
        with pytest.raises(InvalidArgument):
            async with watched.middleware.wrap_request(Request(door=Interface.S3, effect=Effect.READ, bucket="strict")):
                raise InvalidArgument("s3.invalid_argument", "no")
    watched.witness.close_period()
    assert counts(watched) == [1] * SINGLES_PER_SOURCE + [SINGLES_PER_SOURCE]
    assert {one.outcome for one in watched.trail.acts} == {"failed"}


async def test_key_is_recorded_once_for_each_address_and_period(watched: Watched) -> None:
    def use(*addresses: str) -> None:
        for address in addresses:
            watched.middleware.finish(Request(door=Interface.S3, who="user/ann", credential="K", address=address))

    use("a", "a", "b", "a")
    watched.clock.advance(KEY_USE_SECONDS)
    await watched.witness.work()
    use("a", "a")
    assert [one.address for one in watched.trail.acts] == ["a", "b", "a"]


async def test_administrative_act_goes_on_without_the_trail_and_is_recorded_later(watched: Watched) -> None:
    watched.trail.quorum = False
    async with watched.middleware.wrap_request(
        Request(door=Interface.GRPC, action="A/Mend", who="x", effect=Effect.ADMIN, bucket="strict")
    ):
        pass
    watched.trail.quorum = True
    watched.middleware.refuse(Request(door=Interface.S3, action="Get"), WRONG)
    assert watched.news()[0] == "admin:Mend strict ok"


async def test_broken_check_refuses_and_broken_observer_harms_nobody(watched: Watched) -> None:
    def broken(_: Request) -> None:
        raise ValueError

    watched.middleware.observers.insert(0, broken)
    watched.middleware.checks.append(broken)
    with pytest.raises(ValueError):
        async with watched.middleware.wrap_request(Request(door=Interface.S3)):
            pytest.fail("the work began")
    assert [one.code for one in watched.seen] == ["doors.broken_off"]


def test_daemon_is_told_what_a_worker_finished() -> None:
    finished = FinishedRequests()
    request = Request(
        door=Interface.S3, who="user/ann", address="10.1.2.3", key="\udcff", size=3, headers={"a": "hush"}
    )
    finished.add(request.create_subrequest(Effect.DELETE, "b", "\udcff"))
    encoded = finished.pop_batch()
    (told,) = decode_finished(encoded)
    assert (told.who, told.effect, told.key, told.whole is None) == ("user/ann", Effect.DELETE, "\udcff", False)
    assert (b"hush" in encoded, bool(finished)) == (False, False)
    assert [is_suspect(request, frozenset({one})) for one in ("10.1.2.0/24", "user/ann", "10.1.3.0/24")] == [1, 1, 0]
