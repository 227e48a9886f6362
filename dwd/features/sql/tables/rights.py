"""Authorizes scans of system tables.

Each kind of scan corresponds to an admin API method. An operator may run the scan only if `dwd.api.plugins.access`
allows that operator to call the method.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from enum import Enum, auto
from typing import NamedTuple

from dwd.api.admin.rpc.middleware.calls import build_request
from dwd.api.admin.scopes import is_bucket_in_scope, scope_of_caller
from dwd.api.plugins.access import PREFIX, make_role_error
from dwd.api.plugins.registry import METHODS
from dwd.base.errors import PermissionDenied
from dwd.features.sql.core.catalogue import Table
from dwd.features.sql.core.tables import BUCKETS, OBJECT_VERSIONS, OBJECTS
from dwd.features.sql.ports import Requester
from dwd.meta.view import ControlView
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Audit, Request
from dwd.objects.access.token_scopes import Need, covers_bucket
from dwd.objects.values import Caller

USAGE = ("object_count", "size", "stored_size")
FOR_OPERATORS = (*USAGE, "profile", "compression")
"""Columns that only operators see, because no S3 call returns them."""


class Right(Enum):
    """The kinds of access that a table scan can need."""

    LIST_BUCKETS = auto()
    LIST_OBJECTS = auto()
    LIST_VERSIONS = auto()
    HEAD_OBJECTS = auto()
    READ_TAGS = auto()


class Equivalent(NamedTuple):
    """Describes how a table scan is authorized and audited: like a call of the admin API `method`.

    A scan by an S3 user, rather than an operator, is recorded under the name `action` instead of the method's name.
    """

    method: str
    action: str
    need: Need = Need.LOOK


OF_RIGHTS: Mapping[Right, Equivalent] = {
    Right.LIST_BUCKETS: Equivalent("Admin/ListBuckets", "sql:ListBuckets"),
    Right.LIST_OBJECTS: Equivalent("Admin/ListObjects", "sql:ListObjects"),
    Right.LIST_VERSIONS: Equivalent("Browsing/ListObjectVersions", "sql:ListObjectVersions"),
    Right.HEAD_OBJECTS: Equivalent("Admin/StatObject", "sql:HeadObjects"),
    Right.READ_TAGS: Equivalent("Admin/GetObject", "sql:ReadTags", Need.READ),
}
"""The equivalent admin API method for each kind of access.

No admin method returns tags, so reading tags is treated like reading object content.
"""


def visible_tables(requester: Requester, tables: Iterable[Table]) -> tuple[Table, ...]:
    """Returns every table without the columns that the caller may never read, so that `SELECT *` still works."""
    hidden: Mapping[str, tuple[str, ...]] = {}
    if requester.role is None:
        hidden = {BUCKETS.name: FOR_OPERATORS}
    elif requester.role not in METHODS[PREFIX + OF_RIGHTS[Right.READ_TAGS].method].roles:
        hidden = {OBJECTS.name: ("tags",), OBJECT_VERSIONS.name: ("tags",)}
    return tuple(
        replace(table, columns=tuple(item for item in table.columns if item.name not in hidden.get(table.name, ())))
        for table in tables
    )


class ScanGuard:
    """Checks that a requester's role and token allow its table scans.

    It does not evaluate bucket policies. The scans do that themselves, using the `caller` property.
    """

    def __init__(self, view: ControlView, middleware: Middleware, requester: Requester) -> None:
        self._middleware, self._requester = middleware, requester
        self._scope = scope_of_caller(view, requester.request)

    @property
    def caller(self) -> Caller:
        return self._requester.caller

    def register_access(self, name: tuple[str, ...], judge: Callable[[], Awaitable[object]]) -> None:
        self._requester.register_access(name, judge)

    async def check_again(self, request: Request) -> None:
        await self._middleware.check_again(request)

    def reaches(self, bucket: str) -> bool:
        """Returns whether both the requester's scope and its token's scopes cover at least part of the bucket."""
        return is_bucket_in_scope(self._scope, bucket) and covers_bucket(self._requester.scopes, bucket)

    @asynccontextmanager
    async def passing(
        self, right: Right, bucket: str = "", prefix: str = "", *, audit: Audit = Audit.OFF
    ) -> AsyncIterator[Request]:
        """Checks that the requester has `right`, and runs the `with` block as a request inside the middleware.

        The request is audited at least at the level `audit`. Raises PermissionDenied, or the middleware's errors.
        """
        requester, (method, action, need) = self._requester, OF_RIGHTS[right]
        request = build_request(requester.request, method)
        request.bucket, request.key, request.audit, request.whole = bucket, prefix, audit, requester.request
        if requester.role is None:
            request.action = action
        async with self._middleware.wrap_request(request):
            if requester.role is not None:
                self._require_role(method, "do this")
            if bucket:
                requester.require(need, bucket, prefix)
            yield request

    async def authorize(self, table: str, method: str) -> None:
        """Authorizes and audits a scan of an `OperatorTable` as a call of `method`."""
        request = build_request(self._requester.request, method)
        request.target, request.whole = table, self._requester.request
        async with self._middleware.wrap_request(request):
            self._require_role(method, f"read the table {table}")

    def may_inspect(self, method: str) -> bool:
        """Returns whether the caller's role and scope allow a scan of an `OperatorTable`."""
        return not self._scope and self._requester.role in METHODS[PREFIX + method].roles

    def _require_role(self, method: str, what: str) -> None:
        role, roles = self._requester.role, METHODS[PREFIX + method].roles
        if role is None:
            hint = "users can query the tables objects, object_versions and buckets"
            raise PermissionDenied("access.role", f"only operators are allowed to {what}", hint=hint)
        if role not in roles:
            raise make_role_error(role, f"is not allowed to {what}", roles)
