"""How one region asks another."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from enum import IntEnum
from typing import Any, ClassVar, Generic, Protocol, TypeVar

from dwd.base.frozen import frozen
from dwd.base.regions import Region

AnswerT_co = TypeVar("AnswerT_co", covariant=True)
A = TypeVar("A")

UNKNOWN_METHOD = "rpc.unknown_method"
"""The code of the refusal by a region whose nodes all run a release without that kind of request."""


class Audience(IntEnum):
    """Who may send a kind of request. Each includes those before it."""

    MEMBERS = 0
    STALE = 1
    """Also a region that was fenced and has not heard of it."""
    REMOVED = 2
    """Also one that was removed."""


@frozen
class Ask(Generic[AnswerT_co]):
    """A request to another region, which names the type of its answer. Carrying it out twice does no harm.

    Request and answer have messages of the same names and fields (`dwd.meta.codec`).
    """

    audience: ClassVar[Audience] = Audience.MEMBERS
    bulk: ClassVar[bool] = False
    """It is large, and travels on a connection where it holds up no small ones."""
    carries_objects: ClassVar[bool] = False
    """It may outlast its deadline while the other node answers pings, since any number of them share the link."""
    node_errors: ClassVar[tuple[str, ...]] = ()
    """The codes of errors that another node of the region may not have, so that the next one is asked."""


R = TypeVar("R", bound=Ask[Any])


class Links(Protocol):
    """This node's ways to the other regions."""

    async def ask(self, region: Region, request: Ask[A], *, deadline: float) -> A:
        """Returns the answer of any node of the region. Raises the DwError of its handler; Unavailable or
        DeadlineExceeded where none answers, although one may have acted.
        """
        ...

    def serve(self, kind: type[R], handler: Callable[[Region, R], Awaitable[object]]) -> None:
        """Has `handler` answer requests of that kind. It is told which member asks, proven by its certificate."""
        ...
