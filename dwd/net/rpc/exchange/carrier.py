"""What an exchange needs of the wire, and of the form its messages have on it.

Implementations of `Carrier`: gRPC streams (`dwd.net.rpc.exchange.grpc_carriers`), a pair in memory and a faulty one
(`tests/fakes/carriers.py`). `tests/contract/test_carriers.py` holds what all of them keep.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, TypeVar

from dwd.net.rpc.exchange.core.batches import Scattered

Message = TypeVar("Message")
Out_contra = TypeVar("Out_contra", contravariant=True)
In_co = TypeVar("In_co", covariant=True)


class Carrier(Protocol[Message]):
    """One stream of messages each way, in order and whole. One reader and one writer use it at a time."""

    async def read(self) -> Message | None:
        """Return the next message; None when the peer has finished. Raises Unavailable, and what the peer ended the
        stream with.
        """
        ...

    async def write(self, message: Message | Scattered) -> None:
        """Return when the carrier takes the next message: a peer that does not read holds this up. Raises Unavailable:
        the stream is over, and nobody knows whether the message arrived.
        """
        ...


class Opened(Carrier[Message], Protocol[Message]):
    """The end of a carrier that opened it. The other end is over when whoever serves it returns."""

    async def finish(self) -> None:
        """Write nothing more: the peer reads what was written, then None. Raises Unavailable."""
        ...

    def cut(self) -> None:
        """End the stream now, both ways. Reads and writes under way raise. Safe to call twice."""
        ...


class Codec(Protocol[Out_contra, In_co, Message]):
    """The form of messages: many entries in one, each with its correlation."""

    def join(self, entries: Sequence[tuple[int, Out_contra]]) -> Message | Scattered: ...

    def split(self, message: Message) -> Sequence[tuple[int, In_co, int]]:
        """Return (correlation, entry, bytes) of all entries; none where one is cut short. Raises Corrupt."""
        ...
