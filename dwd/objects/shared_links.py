"""Remembers the links that dwd has signed until they expire, so that access reviews in every region can list them.

URLs that S3 clients presign never reach dwd before they are used. They act as the user who owns the key.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import field, replace

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.meta.client import MetaClient
from dwd.meta.replicated.records import RecordKind, ReplicatedRecords
from dwd.meta.view import ControlView
from dwd.objects.iam.sessions import SESSION_PREFIX
from dwd.objects.revoked_links import is_link_revoked

_PAGES = 64


@frozen
class SharedLink:
    id: str
    bucket: str
    key: str
    """Empty if a region must not learn the names of the bucket's objects."""
    by: str
    creator: str
    """The ID whose revocation ends the link, if an operator has made it."""
    access_key: str
    expires_unix_ms: int


@frozen
class _Page:
    links: dict[str, SharedLink] = field(default_factory=dict)


_LINKS = RecordKind(name="share.links", shape=_Page, merge=lambda old, new: _Page(links=old.links | new.links))


async def remember_link(meta: MetaClient, clock: Clock, link: SharedLink) -> None:
    """Stores a link, and forgets expired ones. Raises InvalidArgument if there are too many, or as a proposal does."""
    federation, settings = meta.view.federation(), meta.view.replication(link.bucket)
    if federation and not all(map(settings.is_full_replica, federation.charter.members())):
        link = replace(link, key="")

    def add_link(old: _Page | None) -> _Page:
        kept = {name: kept for name, kept in (old or _Page()).links.items() if kept.expires_unix_ms > clock.unix_ms()}
        return _Page(links=kept | {link.id: link})

    try:
        await ReplicatedRecords(_LINKS, meta=meta, clock=clock).update(str(int(link.id, 16) % _PAGES), add_link)
    except InvalidArgument as error:
        hint = "wait until some have expired, or presign the URL with an S3 client"
        raise InvalidArgument(error.code, "too many links are valid at once", hint=hint) from None


async def iter_valid_links(view: ControlView, now_ms: int) -> AsyncIterator[SharedLink]:
    """Yields the links that have not expired, are not revoked, and whose key is not deleted."""
    for name in _LINKS.list_names(view):
        for link in (_LINKS.find(view, name) or _Page()).links.values():
            await asyncio.sleep(0)
            if link.expires_unix_ms <= now_ms or is_link_revoked(view, link.id, link.creator):
                continue
            if link.access_key.startswith(SESSION_PREFIX) or view.access_key(link.access_key).key:
                yield link
