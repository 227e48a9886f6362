"""Defines how many file descriptors each subsystem gets. `dwd.node.config.descriptors` computes the numbers."""

from dwd.base.frozen import frozen


@frozen
class FdBudget:
    """The file descriptors allotted to each subsystem.

    `limit` is the process's descriptor limit, and `needed` is the total that the settings require.
    """

    limit: int
    needed: int
    store: int
    s3: int
    grpc: int
    admin: int
    sql: int = 0
    bulk: int = 0
    """The bulk sockets that the node serves. They are a part of `store`."""

    @property
    def is_too_low(self) -> bool:
        """Whether the limit is below what the settings need."""
        return self.limit < self.needed
