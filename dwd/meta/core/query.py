"""Base classes for queries. A query's type parameter is the type of its answer."""

from __future__ import annotations

from typing import TypeVar

from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex

AnswerT_co = TypeVar("AnswerT_co", covariant=True)


@frozen
class Query[AnswerT_co]:
    """A query of one group's database, answered from a single read transaction."""


@frozen
class ShardQuery(Query[AnswerT_co]):
    """A query that only a shard answers."""


@frozen
class StaleQuery(Query[AnswerT_co]):
    """A query that may return stale data.

    Any replica answers it locally once it has applied the log up to `index_min`. That needs no Raft messages, so an
    idle group stays in hibernation. If `index_min` is None, the read is linearizable.
    """

    index_min: LogIndex | None = None
