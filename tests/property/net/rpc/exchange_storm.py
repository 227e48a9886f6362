"""A whole exchange over a wire in memory that does anything to its messages, told by a seed.

Messages are cut off, doubled, reordered and held up, as frames; and changed, cut short and lengthened, as bytes. Where
nothing was changed as bytes, whoever is answered has the right answer; whatever happened, everybody is told something,
and nothing stays behind. A third of the storms are calm: then everybody is answered.
"""

import asyncio
import random  # noqa: TID251 - storms from seeds
from collections.abc import Sequence
from functools import partial
from typing import Any

from dwd.base.errors import Busy, DwError, Unavailable
from dwd.net.rpc.exchange.carrier import Carrier, Opened
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.batches import BatchCodec, Pieces, count_bytes
from dwd.net.rpc.exchange.core.client import ClientLimits, Pending
from dwd.net.rpc.exchange.core.server import Call, ServerLimits
from dwd.net.rpc.exchange.server import ServerStream
from dwd.runtime.clock import SystemClock
from dwd.runtime.tasks import Tasks
from tests.support.fakes.carriers import Fault, FaultyEnd, MemoryWire

SECONDS = 20.0
ASKED_MAX = 60


class Mangled:
    """A carrier that changes a message now and then."""

    def __init__(self, inner: Opened[Any], dice: random.Random, one_in: int) -> None:
        self._inner, self._dice, self._one_in = inner, dice, one_in

    async def read(self) -> Any:
        return self._maybe(await self._inner.read())

    async def write(self, message: Any) -> None:
        await self._inner.write(self._maybe(message))

    async def finish(self) -> None:
        await self._inner.finish()

    def cut(self) -> None:
        self._inner.cut()

    def _maybe(self, message: Any) -> Any:
        dice = self._dice
        if not message or not self._one_in or dice.randrange(self._one_in):
            return message
        raw = bytearray(message)
        match dice.randrange(4):
            case 0:
                raw[dice.randrange(len(raw))] ^= 1 << dice.randrange(8)
            case 1:
                del raw[dice.randrange(len(raw)) :]
            case 2:
                raw += dice.randbytes(dice.randrange(1, 40))
            case _:
                raw[dice.randrange(len(raw)) :] = dice.randbytes(12)
        return bytes(raw)


class Doubler:
    """Answers a number with itself, twice, in its own time. `Rules` of its stream."""

    def __init__(self, dice: random.Random) -> None:
        self._dice = dice

    def answer_bytes(self, request: memoryview) -> int:
        return 2 * len(request)

    def size(self, answer: Pieces) -> int:
        return count_bytes(answer)

    def refusal(self, _: memoryview, error: Exception) -> Pieces:
        return [b"refused: ", repr(error).encode()]

    def too_many(self) -> DwError:
        return Busy("storm.too_many", "too many")

    def handle(self, calls: Sequence[Call[memoryview]], stream: ServerStream[Any, Any, Any]) -> None:
        for call in calls:
            match self._dice.randrange(4):
                case 0:
                    stream.answer(call, [call.request, call.request])
                case 1:
                    stream.respond_in_task(call, partial(self._later, call))
                case 2:
                    asyncio.get_running_loop().call_soon(stream.answer, call, [call.request, call.request])
                case _:
                    stream.respond_in_task(call, self._fail)

    async def _later(self, call: Call[memoryview]) -> Pieces:
        for _ in range(self._dice.randrange(5)):
            await asyncio.sleep(0)
        return [call.request, call.request]

    async def _fail(self) -> Pieces:
        raise ValueError("as it happens")


def survive(seed: int) -> None:
    asyncio.run(_survive(random.Random(seed)))


async def _survive(dice: random.Random) -> None:
    async with asyncio.timeout(SECONDS):
        await _storm(dice)
        left = asyncio.all_tasks() - {asyncio.current_task()}
        if left:
            _ = await asyncio.wait(left)


async def _storm(dice: random.Random) -> None:
    failures: list[BaseException] = []
    limits = ServerLimits(
        requests_max=dice.randrange(1, 20), window_bytes=dice.randrange(50, 2_000), bundle_bytes=dice.randrange(1, 200)
    )

    async def serve(carrier: Carrier[Any]) -> None:
        rules = Doubler(dice)
        async with Tasks("storm", lambda _, error: failures.append(error)) as tasks:
            await ServerStream(carrier, BatchCodec(), rules, rules.handle, limits=limits).run(tasks)

    wire = MemoryWire(serve, room=dice.randrange(1, 4))
    calm = not dice.randrange(3)
    one_in = 0 if calm else dice.choice((0, 3, 10, 40))
    mildly = {n: dice.choice((Fault.TWICE, Fault.LATER)) for n in range(40) if not dice.randrange(8)}
    harshly = {n: dice.choice(tuple(Fault)) for n in range(40) if not dice.randrange(12)}

    def connect() -> Opened[Any]:
        reads, writes = ({}, {}) if calm else dice.choice(((mildly, {}), ({}, mildly), (harshly, mildly)))
        return Mangled(FaultyEnd(wire.open(), reads=reads, writes=writes), dice, one_in)

    async with Tasks("storm", lambda _, error: failures.append(error)) as tasks:
        peer: RpcClient[Pieces, memoryview, int, bytes] = RpcClient(
            connect,
            BatchCodec(),
            SystemClock(),
            unanswered=_unanswered,
            stall_seconds=SECONDS if calm else 0.05,
            limits=ClientLimits(
                waiting_max=dice.randrange(1, 80),
                queued_bytes_max=dice.randrange(100, 4_000),
                window_bytes=dice.randrange(50, 2_000),
                bundle_bytes=dice.randrange(1, 200),
                answer_slack_bytes=dice.choice((None, 200)),
            ),
        )
        _ = tasks.spawn(peer.run(tasks), name="run")
        await _ask_all(peer, dice, exact=not one_in, calm=calm)
        peer.retire()
        peer.end(Unavailable("storm.over", "the storm is over"))
    await wire.close()
    assert not failures, failures
    assert not list(peer.waiting)


async def _ask_all(
    peer: RpcClient[Pieces, memoryview, int, bytes], dice: random.Random, *, exact: bool, calm: bool
) -> None:
    asked: list[tuple[bytes, asyncio.Future[memoryview]]] = []
    for number in range(dice.randrange(ASKED_MAX)):
        said = number.to_bytes(4) * dice.randrange(1, 30)
        try:
            future = peer.ask(
                [said],
                size=len(said),
                answer_bytes=2 * len(said),
                tag=number,
                purpose=dice.randrange(3),
                deadline=SystemClock().monotonic() + (SECONDS if calm else dice.choice((0.02, 0.1))),
            )
        except DwError:
            continue
        asked.append((said, future))
        if not dice.randrange(10):
            future.cancel()
        if not calm and not dice.randrange(30):
            peer.fail_matching(lambda each: each.tag % 2 == 0, Unavailable("storm.given_up", "given up"))
        if not dice.randrange(4):
            await asyncio.sleep(0)
    told = await asyncio.gather(*(future for _, future in asked), return_exceptions=True)
    for (said, _), answer in zip(asked, told, strict=True):
        if isinstance(answer, BaseException):
            assert isinstance(answer, asyncio.CancelledError if calm else (DwError, asyncio.CancelledError)), repr(
                answer
            )
        elif exact:
            assert bytes(answer) == said * 2 or bytes(answer).startswith(b"refused: "), "another's answer"


def _unanswered(_: Pending[Pieces, int, Any], why: DwError) -> DwError:
    return Unavailable("storm.unanswered", why.message)
