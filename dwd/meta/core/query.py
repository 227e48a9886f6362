"""Base classes for queries. A query's type parameter is the type of its answer."""

from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex


@frozen
class Query[Answer]:
    """A query of one group's database, answered from a single read transaction."""


@frozen
class ShardQuery[Answer](Query[Answer]):
    """A query that only a shard answers."""


@frozen
class StaleQuery[Answer](Query[Answer]):
    """A query that may return stale data.

    Any replica answers it locally once it has applied the log up to `index_min`. That needs no Raft messages, so an
    idle group stays in hibernation. If `index_min` is None, the read is linearizable.
    """

    index_min: LogIndex | None = None
