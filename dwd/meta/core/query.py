"""The base of all queries: a query names the type of its answer."""

from __future__ import annotations

from typing import Generic, TypeVar

from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex

AnswerT_co = TypeVar("AnswerT_co", covariant=True)


@frozen
class Query(Generic[AnswerT_co]):
    """A query of one group's database, answered from a single read transaction."""


@frozen
class ShardQuery(Query[AnswerT_co]):
    """A query that only a shard answers."""


@frozen
class StaleQuery(Query[AnswerT_co]):
    """A query that any replica answers locally, without waking the group, once it has applied `index_min`.

    An `index_min` of None asks for the newest state.
    """

    index_min: LogIndex | None = None
