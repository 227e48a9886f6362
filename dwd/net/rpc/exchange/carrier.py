"""Defines the transport (`Carrier`) and encoding (`Codec`) interfaces of a multiplexed stream.

`dwd.net.rpc.exchange.grpc_carriers` implements `Carrier` with gRPC streams. `tests/support/fakes/carriers.py` has an
in-memory implementation and one that injects faults. `tests/contract/test_carriers.py` tests their common contract.
"""

from collections.abc import Sequence
from typing import Protocol

from dwd.net.rpc.exchange.core.batches import Scattered


class Carrier[Message](Protocol):
    """A bidirectional stream that delivers messages whole and in order, for one reader and one writer at a time."""

    async def read(self) -> Message | None:
        """Returns the next message, or None once the peer has finished. Raises Unavailable or the peer's error."""
        ...

    async def write(self, message: Message | Scattered) -> None:
        """Writes a message, waiting if the peer is not reading.

        Raises Unavailable if the stream has ended. The message may or may not have arrived.
        """
        ...


class Opened[Message](Carrier[Message], Protocol):
    """The client end of a carrier. The server end closes when its handler returns."""

    async def finish(self) -> None:
        """Closes the sending side. The peer reads the remaining messages, then None. Raises Unavailable."""
        ...

    def cut(self) -> None:
        """Aborts the stream in both directions. Reads and writes in progress raise an error. Safe to call twice."""
        ...


class Codec[Out, In, Message](Protocol):
    """Packs many entries into one message, each with its correlation ID."""

    def join(self, entries: Sequence[tuple[int, Out]]) -> Message | Scattered: ...

    def split(self, message: Message) -> Sequence[tuple[int, In, int]]:
        """Returns (correlation ID, entry, size) for each entry. Raises Corrupt if any is truncated."""
        ...
