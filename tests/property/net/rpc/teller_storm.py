"""A teller whose streams are refused, cut, held up and moved elsewhere, told by a seed.

Whatever happens, what is heard is in the order of its purpose and never comes twice. A third of the storms are calm:
the peer only moves now and then, and everything is heard.
"""

import asyncio
import random  # noqa: TID251 - storms from seeds
from typing import Any

from dwd.base.errors import Unavailable
from dwd.net.rpc.exchange.carrier import Carrier, Opened
from dwd.net.rpc.exchange.core.outbox import PURPOSES
from dwd.net.rpc.exchange.sender import OneWaySender, SenderLimits
from dwd.runtime.tasks import Tasks
from tests.support.fakes.carriers import Fault, FaultyEnd, MemoryWire

SECONDS = 20.0
TOLD_MAX = 120


def tell(seed: int) -> None:
    asyncio.run(_tell(random.Random(seed)))


async def _tell(dice: random.Random) -> None:
    async with asyncio.timeout(SECONDS):
        await _Storm(dice).run()
        left = asyncio.all_tasks() - {asyncio.current_task()}
        if left:
            _ = await asyncio.wait(left)


class _Storm:
    def __init__(self, dice: random.Random) -> None:
        self._dice = dice
        self._calm = not dice.randrange(3)
        self._moved = False
        self._wire = MemoryWire(self._listen, room=dice.randrange(1, 4))
        self._heard: list[tuple[int, int]] = []
        self._breaks = 0

    async def run(self) -> None:
        dice, failures = self._dice, list[BaseException]()
        limits = SenderLimits(
            queued_max=TOLD_MAX if self._calm else dice.randrange(1, 40),
            bundle_bytes=dice.randrange(1, 100),
            stall_seconds=SECONDS if self._calm else 0.02,
            finish_seconds=SECONDS if self._calm else 0.01,
        )
        teller: OneWaySender[tuple[int, int], Any] = OneWaySender(
            self._connect, list, moved=lambda: self._moved, broken=self._broken, limits=limits
        )
        taken: list[tuple[int, int]] = []
        async with Tasks("storm", lambda _, error: failures.append(error)) as tasks:
            _ = tasks.spawn(teller.run(tasks), name="run")
            for number in range(dice.randrange(TOLD_MAX)):
                parcel = (dice.randrange(PURPOSES), number)
                if teller.tell(parcel, dice.randrange(1, 30), parcel[0]):
                    taken.append(parcel)
                if not dice.randrange(15):
                    self._moved = True
                if not dice.randrange(4):
                    await asyncio.sleep(0 if dice.randrange(4) else 0.001)
            while self._calm and len(self._heard) < len(taken):  # noqa: ASYNC110 - it happens on other tasks
                await asyncio.sleep(0.001)
        await self._wire.close()
        assert not failures, failures
        for purpose in range(PURPOSES):
            heard = [number for which, number in self._heard if which == purpose]
            assert heard == sorted(set(heard)), "in order, and each once"
        assert set(self._heard) <= set(taken)
        assert not self._calm or not self._breaks, "nobody broke anything"

    async def _connect(self) -> Opened[Any]:
        if not self._calm and not self._dice.randrange(6):
            raise Unavailable("storm.unreachable", "there is no way")
        self._moved = False
        faults = {} if self._calm else {n: Fault.CUT for n in range(40) if not self._dice.randrange(8)}
        return FaultyEnd(self._wire.open(), writes=faults)

    def _broken(self, *_: object) -> None:
        self._breaks += 1

    async def _listen(self, carrier: Carrier[Any]) -> None:
        dice = self._dice
        while (message := await carrier.read()) is not None:
            self._heard.extend(message)
            if not self._calm and not dice.randrange(20):
                raise Unavailable("storm.refused", "not from you")
            if not dice.randrange(10):
                await asyncio.sleep(0.001 if self._calm else 0.03)
