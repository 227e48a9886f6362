"""Remembers the links that dwd has signed until they expire, so that access reviews in every region can list them.

URLs that S3 clients presign never reach dwd before they are used. They act as the user who owns the key.

Invariant: a revoked link uses its creator's room for as long as its revocation is kept. This bounds the revocations, so
that none has to be refused.
"""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import field, replace

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.frozen import frozen
from dwd.base.json_form import to_json
from dwd.meta.client import MetaClient
from dwd.meta.replicated.records import VALUE_BYTES_MAX, RecordKind, ReplicatedRecords
from dwd.meta.view import ControlView
from dwd.objects.iam.sessions import SESSION_PREFIX
from dwd.objects.revoked_links import has_revocation, is_link_revoked

_PAGES = 256
KEY_CHARACTERS_KEPT = 200


@frozen
class SharedLink:
    id: str
    bucket: str
    key: str
    """Empty if a region must not learn the names of the bucket's objects. A long key is cut, and ends with a star."""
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
    """Stores a link, and forgets those that have ended. Raises Busy if there are too many, or as a proposal does."""
    federation, settings = meta.view.federation(), meta.view.replication(link.bucket)
    if federation and not all(map(settings.is_full_replica, federation.charter.members())):
        link = replace(link, key="")
    elif len(link.key) > KEY_CHARACTERS_KEPT:
        link = replace(link, key=link.key[:KEY_CHARACTERS_KEPT] + "*")

    def add_link(old: _Page | None) -> _Page:
        now_ms = clock.unix_ms()
        stored = (old or _Page()).links
        revoked = {name: kept for name, kept in stored.items() if has_revocation(meta.view, name, now_ms)}
        links = revoked | {name: kept for name, kept in stored.items() if kept.expires_unix_ms > now_ms}
        if not _has_room(links, link):  # only then, because the key of another region's link may be on its way
            links = revoked | {name: kept for name, kept in links.items() if _is_valid(meta.view, kept, now_ms)}
            if not _has_room(links, link):
                hint = "wait until some have expired, or presign the URL with an S3 client"
                raise Busy("share.too_many", f"{link.by} has too many valid or recently revoked links", hint=hint)
        return _Page(links=links | {link.id: link})

    await ReplicatedRecords(_LINKS, meta=meta, clock=clock).update(str(int(link.id, 16) % _PAGES), add_link)


async def iter_valid_links(view: ControlView, now_ms: int) -> AsyncIterator[SharedLink]:
    """Yields the links that have not expired, are not revoked, and whose key is not deleted."""
    for name in _LINKS.list_names(view):
        for link in (_LINKS.find(view, name) or _Page()).links.values():
            await asyncio.sleep(0)
            if _is_valid(view, link, now_ms):
                yield link


def _has_room(links: dict[str, SharedLink], new: SharedLink) -> bool:
    """Returns whether the creator would use no more of a page than stays free, so that others still find room."""
    links = links | {new.id: new}
    own = {name: link for name, link in links.items() if link.by == new.by}
    return len(to_json(_Page(links=own))) <= VALUE_BYTES_MAX - len(to_json(_Page(links=links)))


def _is_valid(view: ControlView, link: SharedLink, now_ms: int) -> bool:
    if link.expires_unix_ms <= now_ms or is_link_revoked(view, link.id, link.creator):
        return False
    return link.access_key.startswith(SESSION_PREFIX) or view.access_key(link.access_key).key is not None
