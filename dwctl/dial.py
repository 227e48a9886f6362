"""Finds responsive nodes by probing them in order, moving on as soon as one refuses or is slow.

A dead first node therefore adds no delay, and a paused one adds a quarter of a second.

Hazard: each probe must be an RPC, not a subscription to the channel's connectivity state. grpc polls that state in a
thread, which prints a traceback if the channel closes between polls. A pending RPC is canceled without any output.
"""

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
"""How long to wait for a node before also probing the next."""
CONNECT_SECONDS = 3.0
"""How long to wait for a response after the last node was probed."""
REFUSED_SECONDS = 1.0
"""How long to keep trying when all nodes refuse, so that a restarting daemon can begin listening."""
_SILENT = {grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED}


@frozen
class Answering:
    """A node that responded to the probe.

    `epoch` is the node's recovery epoch, which increases when the cluster is recovered from a lost quorum. It is 0 if
    there was no recovery, and -1 if the probe returned an error. `authorities` holds the CA certificates (PEM) that the
    cluster trusts, or is empty if the node does not know them.
    """

    address: str
    channel: grpc.Channel
    epoch: int
    authorities: bytes = b""
    stale: bool = False
    """Whether the node's replica of the cluster-wide state is out of date.

    Such a node rejects most calls with the error meta.control_stale.
    """
    version: str = ""
    """The node's release, or empty if it was not reported."""
    cluster_name: str = ""
    region: str = ""


class Dial:
    """Probes node addresses to find a node that responds. Its gRPC channels stay open until `close` is called."""

    def __init__(
        self, addresses: Sequence[str], credentials: grpc.ChannelCredentials, options: Sequence[tuple[str, Any]]
    ) -> None:
        self._credentials = credentials
        self._options = options
        self._untried = deque(addresses)
        self._channels: dict[str, grpc.Channel] = {}
        self._settled: set[str] = set()
        """The addresses that responded or refused the connection."""
        self._tried_at = 0.0
        self._events: SimpleQueue[tuple[str, Any]] = SimpleQueue()

    def find_responsive_nodes(self) -> Iterator[Answering]:
        """Yields nodes as they respond.

        Nodes whose replica of the cluster-wide state is out of date come last, because they reject most calls.
        """
        stale = []
        for node in islice(self._probe_nodes(), len(self._untried)):
            if node.stale:
                stale.append(node)
            else:
                yield node
        yield from stale

    def _probe_nodes(self) -> Iterator[Answering]:
        while True:
            left = self._seconds_left()
            try:
                address, call = self._events.get(timeout=left) if left > 0 else self._events.get_nowait()
            except Empty:
                if not self._untried:
                    return
                self._open_channel(self._untried.popleft())
                continue
            code = call.code()
            if code is grpc.StatusCode.UNAVAILABLE:
                if address not in self._settled:
                    self._settled.add(address)
                    self._send_probe(address, wait=True)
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
                    cluster_name=reply.cluster_name,
                    region=reply.region,
                )

    def close(self) -> None:
        for channel in self._channels.values():
            channel.close()

    def _open_channel(self, address: str) -> None:
        self._channels[address] = grpc.secure_channel(address, self._credentials, options=self._options)
        self._tried_at = time.monotonic()
        self._send_probe(address, wait=False)

    def _send_probe(self, address: str, *, wait: bool) -> None:
        """Sends a cheap probe RPC. If `wait` is set, the RPC waits until the node listens, instead of failing."""
        stub: Any = consensus_pb2_grpc.ConsensusStub(self._channels[address])
        call = stub.TellEpoch.future(consensus_pb2.TellEpochRequest(), timeout=CONNECT_SECONDS, wait_for_ready=wait)
        call.add_done_callback(lambda call: self._events.put((address, call)))

    def _seconds_left(self) -> float:
        limits = (0.0, NEXT_SECONDS) if self._untried else (REFUSED_SECONDS, CONNECT_SECONDS)
        waiting = len(self._settled) < len(self._channels)
        return self._tried_at + limits[waiting] - time.monotonic()
