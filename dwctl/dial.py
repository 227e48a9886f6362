"""Finding nodes that answer: they are asked in order, the next one as soon as one refuses or is slow.

So a dead first node costs nothing, and a paused one a quarter of a second, where waiting for each in turn took seconds.

Hazard: a channel's connectivity is not watched for this. grpc watches it in a thread of its own, which prints a
traceback when the channel is closed between two of its looks; a call that is under way is cancelled quietly.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import islice
from queue import Empty, SimpleQueue
from typing import Any

import grpc

from dwd.base.frozen import frozen
from dwd.pb.admin.v1 import consensus_pb2, consensus_pb2_grpc

NEXT_SECONDS = 0.25
"""How long one may be silent before the next is tried beside it."""
CONNECT_SECONDS = 3.0
"""How long the last ones tried may be silent."""
REFUSED_SECONDS = 1.0
"""How long to go on when all refuse: a daemon that is being started anew listens by then."""
_SILENT = {grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED}


@frozen
class Answering:
    """A node that answers. `epoch`: of quorum recovery, 0 where it knows of none, -1 where it would not tell.

    `authorities` are the certificates (PEM) that the node trusts by what control says; empty where it does not know.
    """

    address: str
    channel: grpc.Channel
    epoch: int
    authorities: bytes = b""
    stale: bool = False
    """It refuses most calls with meta.control_stale."""
    version: str = ""
    """Its release; empty where it does not tell."""


class Dial:
    """Channels to `addresses`; `close` closes every one."""

    def __init__(
        self, addresses: Sequence[str], credentials: grpc.ChannelCredentials, options: Sequence[tuple[str, Any]]
    ) -> None:
        self._credentials = credentials
        self._options = options
        self._untried = deque(addresses)
        self._channels: dict[str, grpc.Channel] = {}
        self._settled: set[str] = set()
        """Those that answered or refused."""
        self._tried_at = 0.0
        self._events: SimpleQueue[tuple[str, Any]] = SimpleQueue()

    def answering(self) -> Iterator[Answering]:
        """Yields nodes as they answer, until nobody is left who may. Stale ones come last: they can only look."""
        stale = []
        for node in islice(self._answers(), len(self._untried)):
            if node.stale:
                stale.append(node)
            else:
                yield node
        yield from stale

    def _answers(self) -> Iterator[Answering]:
        while True:
            left = self._seconds_left()
            try:
                address, call = self._events.get(timeout=left) if left > 0 else self._events.get_nowait()
            except Empty:
                if not self._untried:
                    return
                self._try(self._untried.popleft())
                continue
            code = call.code()
            if code is grpc.StatusCode.UNAVAILABLE:
                if address not in self._settled:
                    self._settled.add(address)
                    self._ask(address, wait=True)
            elif code not in _SILENT:
                self._settled.add(address)
                reply = call.result() if code is grpc.StatusCode.OK else consensus_pb2.TellEpochReply()
                yield Answering(
                    address=address,
                    channel=self._channels[address],
                    epoch=reply.epoch if code is grpc.StatusCode.OK else -1,
                    authorities=reply.authorities,
                    stale=reply.stale,
                    version=reply.version,
                )

    def close(self) -> None:
        for channel in self._channels.values():
            channel.close()

    def _try(self, address: str) -> None:
        self._channels[address] = grpc.secure_channel(address, self._credentials, options=self._options)
        self._tried_at = time.monotonic()
        self._ask(address, wait=False)

    def _ask(self, address: str, *, wait: bool) -> None:
        """The cheapest question there is. `wait`: until somebody listens there, instead of being told at once."""
        stub: Any = consensus_pb2_grpc.ConsensusStub(self._channels[address])
        call = stub.TellEpoch.future(consensus_pb2.TellEpochRequest(), timeout=CONNECT_SECONDS, wait_for_ready=wait)
        call.add_done_callback(lambda call: self._events.put((address, call)))

    def _seconds_left(self) -> float:
        limits = (0.0, NEXT_SECONDS) if self._untried else (REFUSED_SECONDS, CONNECT_SECONDS)
        waiting = len(self._settled) < len(self._channels)
        return self._tried_at + limits[waiting] - time.monotonic()
