"""An exchange on every carrier: answers find their requests, limits hold, and breakage is told to whom it concerns."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from dwd.base.errors import Busy, DeadlineExceeded, DwError, Unavailable
from dwd.base.limits import MESSAGE_BYTES_MAX
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.core.batches import BatchCodec
from dwd.net.rpc.exchange.core.client import ClientLimits
from dwd.net.rpc.exchange.core.server import ServerLimits
from tests.contract.exchanging import ANSWER, HOLD, NEVER, RAISE, Service, ask, asking, request, soon
from tests.contract.wires import WIRES, bounded
from tests.support.fakes.waiting import until
from tests.support.fakes.windows import fix_windows


@pytest.fixture(params=list(WIRES))
async def make(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Any]:
    fix_windows(monkeypatch)
    async with contextlib.AsyncExitStack() as stack:

        async def made(service: Service) -> Callable[[], Opened[Any]]:
            wire = await stack.enter_async_context(WIRES[request.param](service.serve))
            return wire.open

        yield made


@bounded
async def test_every_answer_finds_its_request_when_many_ask_at_once(make: Any) -> None:
    service = Service()
    async with asking(await make(service)) as peer:
        sizes = [n * 37 % 4_000 for n in range(1_000)] + [1_000_000] * 3
        tasks = len(asyncio.all_tasks())
        answers = [ask(peer, ANSWER, size) for size in sizes]
        assert len(asyncio.all_tasks()) == tasks, "a request costs no task"
        assert [len(await answer) for answer in answers] == [size + 1 for size in sizes]
        assert service.messages < 10, "what is asked in one turn of the loop leaves in one message"
        assert not list(peer.waiting)


@bounded
async def test_a_request_fails_when_its_deadline_passes_and_the_stream_goes_on(make: Any) -> None:
    service = Service()
    strays = []
    async with asking(await make(service), heard=strays.append) as peer:
        assert len(await ask(peer, ANSWER, 1)) == 2
        strays.clear()
        late, patient = ask(peer, HOLD, deadline=soon(0.05)), ask(peer, HOLD)
        with pytest.raises(Unavailable) as told:
            await late
        assert (told.value.fields["why"], told.value.fields["sent"]) == ("exchange.deadline", True)
        service.gate.set_result(None)
        assert len(await patient) == 11
        await until(lambda: len(strays) == 2)
        assert sorted(asked is None for asked in strays) == [False, True], "one answer came too late"
        with pytest.raises(DeadlineExceeded):
            ask(peer, ANSWER, deadline=soon(-1))


@bounded
async def test_who_was_sent_and_who_was_not_is_told_apart_when_the_stream_breaks(make: Any) -> None:
    service = Service()
    limits = ClientLimits(window_bytes=1_000)
    async with asking(await make(service), limits) as peer:
        sent, unsent = ask(peer, HOLD, 990), ask(peer, HOLD, 990)
        await until(lambda: service.started == 1)
        peer.end(Unavailable("test.broke", "broken by the test"))
        told = [answer.exception() for answer in (sent, unsent)]
        assert [error.fields["sent"] for error in told if isinstance(error, DwError)] == [True, False]
        assert peer.ended
        with pytest.raises(Unavailable):
            ask(peer, ANSWER)
        await until(lambda: len(service.ended) == 1)


@bounded
async def test_requests_wait_when_the_window_is_full_and_are_refused_when_too_many_wait(make: Any) -> None:
    service = Service()
    limits = ClientLimits(window_bytes=1_000, waiting_max=10)
    async with asking(await make(service), limits) as peer:
        asked = [ask(peer, HOLD, 300) for _ in range(10)]
        with pytest.raises(Busy):
            ask(peer, HOLD, 300)
        await until(lambda: service.started == 3)
        await asyncio.sleep(0.05)
        assert service.started == 3, "four would not fit"
        service.gate.set_result(None)
        assert [len(await answer) for answer in asked] == [301] * 10


@bounded
async def test_a_request_is_never_sent_when_its_caller_went_away_before(make: Any) -> None:
    service = Service()
    async with asking(await make(service)) as peer:
        gone, kept = ask(peer, ANSWER), ask(peer, ANSWER)
        gone.cancel()
        assert len(await kept) == 11
        assert service.started == 1
        assert not list(peer.waiting)


@bounded
async def test_the_stream_ends_with_its_last_answer_when_it_is_retired(make: Any) -> None:
    service = Service()
    async with asking(await make(service)) as peer:
        waiting = ask(peer, HOLD)
        await until(lambda: service.started == 1)
        peer.retire()
        assert not peer.ended
        with pytest.raises(Unavailable):
            ask(peer, ANSWER)
        service.gate.set_result(None)
        assert len(await waiting) == 11
        assert peer.ended
        await until(lambda: len(service.ended) == 1)


@bounded
async def test_given_up_requests_fail_and_the_others_go_on(make: Any) -> None:
    service = Service()
    async with asking(await make(service)) as peer:
        one, other = ask(peer, HOLD, tag="one"), ask(peer, HOLD, tag="other")
        await until(lambda: service.started == 2)
        peer.fail_matching(lambda asked: asked.tag == "one", Unavailable("test.moved", "it moved"))
        with pytest.raises(Unavailable, match="one: it moved"):
            await one
        service.gate.set_result(None)
        assert len(await other) == 11


@bounded
async def test_a_failed_request_is_refused_and_the_others_are_answered(make: Any) -> None:
    service = Service()
    async with asking(await make(service)) as peer:
        failed, fine = ask(peer, RAISE), ask(peer, ANSWER)
        large = ask(peer, ANSWER, MESSAGE_BYTES_MAX)
        assert (await failed)[0] == 1
        assert (await large)[0] == 1, "an answer that does not fit a message is refused"
        assert (await fine)[0] == 0


@bounded
async def test_too_many_requests_are_refused_when_a_peer_exceeds_what_it_may(make: Any) -> None:
    service = Service(ServerLimits(requests_max=5))
    async with asking(await make(service)) as peer:
        asked = [ask(peer, HOLD) for _ in range(8)]
        await until(lambda: sum(answer.done() for answer in asked) == 3)
        service.gate.set_result(None)
        assert sorted([(await answer)[0] for answer in asked]) == [0] * 5 + [1] * 3


@bounded
async def test_no_more_is_carried_out_than_there_is_room_for_when_answers_are_large(make: Any) -> None:
    service = Service(ServerLimits(window_bytes=3_000))
    async with asking(await make(service)) as peer:
        asked = [ask(peer, HOLD, 1_000) for _ in range(20)]
        await until(lambda: service.started == 2)
        await asyncio.sleep(0.05)
        assert service.started == 2
        assert service.streams[0].held_bytes <= 3_000 + 20 * 5
        service.gate.set_result(None)
        assert [len(await answer) for answer in asked] == [1_001] * 20
        await until(lambda: service.streams[0].held_bytes == 0)


@bounded
async def test_nothing_more_is_read_from_a_peer_that_does_not_read_its_answers(make: Any) -> None:
    """It writes for ever and takes nothing: what it can make the node hold is bounded, and the stream ends."""
    service = Service(ServerLimits(window_bytes=2_000_000), stall_seconds=0.5)
    carrier = (await make(service))()

    peak = written = 0

    async def write() -> None:
        nonlocal written
        with contextlib.suppress(DwError):
            for number in range(1_000_000):
                await carrier.write(BatchCodec().join([(number, request(ANSWER, 100_000, 10_000))]))
                written += 1

    writing = asyncio.ensure_future(write())  # noqa: TID251 - ends below
    while not service.ended:
        peak = max([peak, *(stream.held_bytes for stream in service.streams)])
        await asyncio.sleep(0.002)
    assert peak <= 2_000_000 + 200_000
    assert written < 5_000
    (reason,) = service.ended
    assert isinstance(reason, Unavailable)
    assert reason.code == "exchange.peer_stalled"
    carrier.cut()
    await writing


@bounded
async def test_a_peer_is_left_when_it_takes_no_requests(make: Any) -> None:
    """It neither reads nor ends: requests meet their deadlines, and the stream ends."""
    release = asyncio.Event()
    service = Service()

    async def deaf(carrier: Any) -> None:
        await release.wait()

    service.serve = deaf  # type: ignore[method-assign]
    limits = ClientLimits(window_bytes=1 << 40, queued_bytes_max=1 << 40)
    async with asking(await make(service), limits, stall_seconds=0.3) as peer:
        asked = [ask(peer, NEVER, more=2_000_000) for _ in range(100)]
        await until(lambda: peer.ended)
        told = [answer.exception() for answer in asked]
        assert {error.fields["why"] for error in told if isinstance(error, DwError)} == {"exchange.peer_stalled"}
        sent = [error.fields["sent"] for error in told if isinstance(error, DwError)]
        assert sent == sorted(sent, reverse=True), "what was sent came first"
        assert not sent[-1]
        release.set()


@bounded
async def test_the_stream_ends_when_the_peer_answers_more_than_it_was_asked_for(make: Any) -> None:
    service = Service()
    async with asking(await make(service), ClientLimits(answer_slack_bytes=10)) as peer:
        greedy = peer.ask(request(ANSWER, 1_000), size=5, answer_bytes=100, deadline=soon(), tag="greedy")
        with pytest.raises(Unavailable) as told:
            await greedy
        assert told.value.fields["why"] == "exchange.window_violated"
        assert peer.ended
