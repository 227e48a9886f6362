"""Defines the interfaces between the layers that run a SQL query.

The layers are the client APIs, the query service, the engine that runs worker processes, and the data sources.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.features.sql.core.answers import Part
from dwd.features.sql.core.catalogue import Catalogue, File
from dwd.features.sql.core.findings import InjectionFinding
from dwd.features.sql.core.statements import Limits, Statement
from dwd.meta.core.control.rows import Role, TokenRole, TokenScope
from dwd.net.middleware.request import Request
from dwd.objects.access.token_scopes import Need, require_token_access
from dwd.objects.values import Caller
from dwd.runtime.files import Buffer

Answer = AbstractAsyncContextManager[AsyncIterator[Part]]
"""A query result, streamed in parts with backpressure. Leaving the context ends the query."""


@frozen
class Requester:
    """The sender of a query, as authenticated by the API."""

    request: Request
    """The API request that carried the query.

    The query and each of its object and table reads go through the middleware as subrequests of this request.
    """
    caller: Caller
    """The sender's identity for the object API."""
    role: Role | None
    """The admin API role, if the sender is an operator or an operator's token. It is None for an S3 user."""
    confirm: Callable[[], Awaitable[None]]
    """Raises Unauthenticated once the sender's key, token or certificate is no longer valid."""
    scopes: tuple[TokenScope, ...] = ()
    """The scopes that restrict a user's token. Empty means unrestricted."""
    accesses: dict[tuple[str, ...], Callable[[], Awaitable[object]]] | None = None
    """Maps each access that the query made to a callback that checks whether the access is still allowed.

    The callbacks are collected only by an API that stores results for the client to fetch later. Otherwise this is
    None.
    """

    def register_access(self, name: tuple[str, ...], judge: Callable[[], Awaitable[object]]) -> None:
        """Stores the callback `judge`, which authorizes the access `name` again. Does nothing if `accesses` is None."""
        if self.accesses is not None:
            self.accesses[name] = judge

    def require(self, need: Need, bucket: str, start: str = "") -> None:
        """Raises PermissionDenied unless the sender's role and token allow `need` on the key prefix `start`."""
        require_token_access(
            TokenRole.READER if self.role is None else TokenRole(self.role), self.scopes, need, bucket, start
        )


class Queries(Protocol):
    """The query service, as the APIs see it."""

    def run(self, requester: Requester, statement: Statement) -> Answer:
        """Runs a statement within the limits, and records it.

        Raises a DwError with a SQLSTATE, possibly after some rows were returned.
        """
        ...


class Files(Protocol):
    """The objects that one query reads, with its caller's rights."""

    async def find(self, pattern: str) -> tuple[File, ...]:
        """Returns the objects that match the pattern. Raises PermissionDenied, or NotFound if there are none."""
        ...

    async def read(self, path: str, offset: int, length: int) -> Buffer:
        """Reads a byte range of a file from `find`. Raises PermissionDenied, or Conflict if the file has changed."""
        ...


class Tables(Protocol):
    """The system tables that one query reads, with its caller's rights."""

    def scan(self, request: bytes) -> AsyncIterator[bytes]:
        """Returns pages of rows. The engine forwards the request and the pages without decoding them."""
        ...


@frozen
class Sources:
    """The catalog, files and system tables that one query can access."""

    catalogue: Catalogue
    files: Files
    tables: Tables
    charge: Callable[[int], None] = lambda _: None
    """Counts scanned bytes against the caller's usage. It may raise.

    It is called for each file range and table page as that is read, so failed queries are charged too.
    """
    list_notices: Callable[[], list[str]] = list
    """Returns the notices of the tables that were scanned."""


class Engine(Protocol):
    """Runs statements in worker processes."""

    def run(
        self,
        statement: Statement,
        sources: Sources,
        limits: Limits,
        *,
        judge: Callable[[tuple[InjectionFinding, ...]], None],
    ) -> Answer:
        """Runs a statement in a process that is never reused.

        `judge` receives the SQL injection findings before anything is read, and raises to reject the statement.
        """
        ...
