"""Authorizes table scans. An operator needs access to the equivalent admin API method (`dwd.api.plugins.access`)."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import NamedTuple

from dwd.api.admin.rpc.middleware.calls import call_of
from dwd.api.admin.scopes import covers, scope_of_caller
from dwd.api.plugins.access import PREFIX, denied
from dwd.api.plugins.registry import METHODS
from dwd.base.errors import PermissionDenied
from dwd.features.sql.core.catalogue import Table
from dwd.features.sql.core.tables import AUDIT, BUCKETS, EVENTS, LEDGER, METRICS, OBJECT_VERSIONS, OBJECTS, SLO, TABLES
from dwd.features.sql.ports import Requester
from dwd.features.sql.tables.access import Right
from dwd.features.sql.tables.buckets import FOR_OPERATORS
from dwd.meta.view import ControlView
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Audit, Request
from dwd.objects.access.token_scopes import Need, reaches
from dwd.objects.values import Caller


class Equivalent(NamedTuple):
    """`method` is what an operator would call. A user's request has its effect, under the name `action`."""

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
"""No method tells tags. They count as contents."""
OF_TABLES: Mapping[str, str] = {
    EVENTS.name: "Events/ListEvents",
    AUDIT.name: "Audit/QueryAudit",
    METRICS.name: "Metrics/QueryMetrics",
    SLO.name: "Slos/GetSloStatus",
    LEDGER.name: "Healing/ListRepairs",
}
"""The tables that only operators may scan."""


def tables_of(asker: Requester) -> tuple[Table, ...]:
    """Returns every table, without the columns that the asker could never read. `SELECT *` then works for them."""
    hidden: Mapping[str, tuple[str, ...]] = {}
    if asker.role is None:
        hidden = {BUCKETS.name: FOR_OPERATORS}
    elif asker.role not in METHODS[PREFIX + OF_RIGHTS[Right.READ_TAGS].method].roles:
        hidden = {OBJECTS.name: ("tags",), OBJECT_VERSIONS.name: ("tags",)}
    return tuple(
        replace(table, columns=tuple(one for one in table.columns if one.name not in hidden.get(table.name, ())))
        for table in TABLES
    )


class ScanGuard:
    """Checks the access of a query's caller, including scans of the operators' tables."""

    def __init__(self, view: ControlView, middleware: Middleware, asker: Requester) -> None:
        self._middleware, self._asker = middleware, asker
        self._scope = scope_of_caller(view, asker.request)

    @property
    def caller(self) -> Caller:
        return self._asker.caller

    def remember(self, name: tuple[str, ...], judge: Callable[[], Awaitable[object]]) -> None:
        self._asker.remember(name, judge)

    async def check_again(self, request: Request) -> None:
        await self._middleware.check_again(request)

    def reaches(self, bucket: str) -> bool:
        return covers(self._scope, bucket) and reaches(self._asker.scopes, bucket)

    @asynccontextmanager
    async def passing(
        self, right: Right, bucket: str = "", prefix: str = "", *, audit: Audit = Audit.OFF
    ) -> AsyncIterator[Request]:
        asker, (method, action, need) = self._asker, OF_RIGHTS[right]
        request = call_of(asker.request, method)
        request.bucket, request.key, request.audit, request.whole = bucket, prefix, audit, asker.request
        if asker.role is None:
            request.action = action
        async with self._middleware.passing(request):
            if asker.role is not None:
                self._require_role(method, "do this")
            if bucket:
                asker.require(need, bucket, prefix)
            yield request

    @asynccontextmanager
    async def inspecting(self, table: str) -> AsyncIterator[None]:
        """Has a scan of one of `OF_TABLES` checked and recorded as a call of its method."""
        method = OF_TABLES[table]
        request = call_of(self._asker.request, method)
        request.target, request.whole = table, self._asker.request
        async with self._middleware.passing(request):
            self._require_role(method, f"read the table {table}")
            yield

    def may_inspect(self, table: str) -> bool:
        """Returns whether the asker's role and scope allow a scan of one of `OF_TABLES`."""
        return not self._scope and self._asker.role in METHODS[PREFIX + OF_TABLES[table]].roles

    def _require_role(self, method: str, what: str) -> None:
        role, roles = self._asker.role, METHODS[PREFIX + method].roles
        if role is None:
            hint = "users have the tables objects, object_versions and buckets"
            raise PermissionDenied("access.role", f"only operators may {what}", hint=hint)
        if role not in roles:
            raise denied(role, f"may not {what}", roles)
