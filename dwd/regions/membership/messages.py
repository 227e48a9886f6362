"""The messages that regions exchange about the federation config."""

from __future__ import annotations

from typing import ClassVar

from dwd.base.frozen import frozen
from dwd.meta.core.control.replication.commands import CharterRow
from dwd.regions.membership.ports import Ask, Audience


@frozen
class CharterNews:
    """The revision that a region has, with the federation config where the caller's is older."""

    revision: int
    charter: bytes = b""


@frozen
class Greeting(Ask[CharterNews]):
    """Tells which revision the caller has. The region learns `charter`, if one comes along from a member."""

    audience: ClassVar[Audience] = Audience.REMOVED
    revision: int
    charter: bytes = b""


@frozen
class Ballot(Ask[CharterRow]):
    """Asks a region to learn `charter`, and to vote on its successor as `VoteOnCharter` does."""

    audience: ClassVar[Audience] = Audience.STALE
    charter: bytes
    ballot: int
    proposal: bytes = b""


@frozen
class Application:
    """What a cluster says of itself when it takes up an invitation. The answer is `CharterNews`."""

    cluster: str
    endpoints: tuple[str, ...]
    authorities: str
    has_buckets: bool
