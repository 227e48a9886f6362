"""The base of all queries: a query names the type of its answer."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Generic, TypeVar

from dwd.base.ids import LogIndex

AnswerT_co = TypeVar("AnswerT_co", covariant=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Query(Generic[AnswerT_co]):
    """A question to one group's database, answered from a single read transaction."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ShardQuery(Query[AnswerT_co]):
    """A query that only a shard answers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StaleQuery(Query[AnswerT_co]):
    """A replica that has applied `index_min` answers this at once, and wakes nobody. None asks for the newest state."""

    index_min: LogIndex | None = None
