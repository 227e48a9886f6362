"""Corrects or refuses the filters of the audit trail that can match nothing.

A value that a record of the period holds is taken as it is. A failed request may have named anything, and
another release may record other actions.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from dwd.api.admin.filters import bucket_filter, caller_filter, no_match, unknown
from dwd.api.plugins.registry import METHODS
from dwd.base.errors import InvalidArgument
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.retention.full_log import FullLog
from dwd.net.middleware.request import Interface

OWN_ACTIONS = frozenset(
    f"{source}:{name}"
    for source, names in {
        "audit": "ActsLost ActsMayBeLost ReplicaWrong SealedRecordsLost SegmentExpired TrailRestarted",
        "compliance": "AccessExpired DataDisposed ProtectionEnded SelfTest StateChanged",
        "console": "SignIn SignOut",
        "kubernetes": "InvitePod",
        "node": "RecoverIdentity",
        "postgres": "SignIn",
        "security": "Finding",
        "siem": "SinkRewound SinkSkipped Test",
        "sql": "HeadObjects ListBuckets ListFiles ListObjects ListObjectVersions Query ReadFile ReadTags",
    }.items()
    for name in names.split()
)
"""The actions that are no operation of an API."""


class AuditFilters:
    """`operations` are the actions of S3 and REST, like "s3:GetObject"."""

    def __init__(self, history: FullLog, operations: Iterable[str]) -> None:
        self._history = history
        methods = (f"admin:{method.rpartition('/')[2]}" for method in METHODS)
        self._actions = sorted({*operations, *methods, *OWN_ACTIONS, *(f"{door}:UseKey" for door in Interface)})

    async def checked(self, query: Query) -> Query:
        """Returns the query as records spell its values. Raises InvalidArgument."""
        corrected: dict[str, Any] = {}
        readers = {"user": caller_filter, "action": self._action, "address": _address, "bucket": bucket_filter}
        for field, read in readers.items():
            if not (text := getattr(query, field)):
                continue
            try:
                if (meant := read(text)) != text and not await self._is_recorded(query, field):
                    corrected[field] = meant
            except InvalidArgument:
                if not await self._is_recorded(query, field):
                    raise
        return replace(query, **corrected)

    async def _is_recorded(self, query: Query, field: str) -> bool:
        """Searches the query's period from its end, for as long as one page may take."""
        only = {field: getattr(query, field)}
        wanted = Query(since_ms=query.since_ms, until_ms=query.until_ms, newest_first=True, **only)
        return bool((await self._history.query(wanted, limit=1)).records)

    def _action(self, text: str) -> str:
        word = text.strip().lower()
        meant = [one for one in self._actions if word in {one.lower(), one.lower().partition(":")[2]}]
        if len(meant) > 1:
            raise no_match(f"several actions are called {text!r}", f"say {' or '.join(meant)}")
        if not meant:
            raise unknown("action", text, self._actions, "name one, like s3:GetObject or admin:CreateUser")
        return meant[0]


def _address(text: str) -> str:
    try:
        return str(ipaddress.ip_address(text.strip(" []")))
    except ValueError:
        raise no_match(f"{text[:64]!r} is no IP address", "name one address, without a port or a network") from None
