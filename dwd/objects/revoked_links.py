"""Tracks presigned URLs that were revoked before their expiry, in all regions.

A revocation names a link by a hash of its signature, or all links of an operator or token. An operator's link is signed
with the bucket owner's key, so it names its creator in a signed parameter.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import field
from functools import lru_cache

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.api_tokens import ACT_AS_USERS
from dwd.meta.records import Records
from dwd.meta.replicated.records import RecordKind, ReplicatedRecords, Stored
from dwd.meta.view import ControlView

REVOKED_LINKS = "share.revoked"
"""The records of the links that were revoked in this region. Nodes of release 1.5 read only these."""
CREATOR = "x-dwd-creator"
LINK_ID_DIGITS = 24
LINK_SECONDS_MAX = 7 * DAY_SECONDS
"""The longest lifetime that Signature Version 4 allows."""
REVOKED_MS = (LINK_SECONDS_MAX + HOUR_SECONDS) * 1_000
"""How long a revocation is kept. This exceeds the lifetime of any link, even with clock skew."""
_PAGES = 16


@frozen
class Revocation:
    until_unix_ms: int


@frozen
class _Page:
    """The revoked IDs of links and creators that start with one hex digit."""

    until_unix_ms: dict[str, int] = field(default_factory=dict)


def _merge_pages(earlier: _Page, later: _Page) -> _Page:
    return _Page(until_unix_ms=earlier.until_unix_ms | later.until_unix_ms)


_SHARED = RecordKind(name="share.ended", shape=_Page, merge=_merge_pages)


def link_id(signature: str) -> str:
    return hashlib.sha256(signature.encode()).hexdigest()[:LINK_ID_DIGITS]


def compute_creator_id(view: ControlView, creator: str) -> str:
    """Returns the ID of operator/NAME or token/ID. Each operator who has had a name gets another one."""
    added = [row.created for row in view.operators().operators if creator == f"operator/{row.name}"]
    return link_id(f"{creator} {added}")


def is_revoked(view: ControlView, signature: str, creator: str) -> bool:
    """Returns whether a presigned URL is revoked, according to this node's replica of the control group."""
    return is_link_revoked(view, link_id(signature), creator)


def is_link_revoked(view: ControlView, link: str, creator: str) -> bool:
    if link in _read_page(view, link) or (creator and creator in _read_page(view, creator)):
        return True
    path = f"{REVOKED_LINKS}/{link}"
    return any(row.path == path for row in view.records(f"{REVOKED_LINKS}/"))


async def end_links_of(meta: MetaClient, clock: Clock, creator: str) -> None:
    """Revokes all links of operator/NAME or token/ID. Raises the errors of a proposal."""
    await meta.refresh_view(deadline=clock.monotonic() + CALL_SECONDS)
    token = meta.view.api_token(creator.removeprefix("token/"))
    if token is None or token.role not in ACT_AS_USERS:  # an application's token cannot create links
        await replicate_revocations(meta, clock, {compute_creator_id(meta.view, creator): clock.unix_ms() + REVOKED_MS})


async def replicate_revocations(meta: MetaClient, clock: Clock, until_unix_ms: Mapping[str, int]) -> None:
    """Revokes these IDs in all regions, and forgets expired revocations. Raises the errors of a proposal."""
    records, now_ms = ReplicatedRecords(_SHARED, meta=meta, clock=clock), clock.unix_ms()
    for page in sorted({name[:1] for name in until_unix_ms}):
        added = {name: until for name, until in until_unix_ms.items() if name.startswith(page)}

        def add_revocations(old: _Page | None, added: dict[str, int] = added) -> _Page:
            entries = (old or _Page()).until_unix_ms | added
            return _Page(until_unix_ms={name: until for name, until in entries.items() if until > now_ms})

        await records.update(page, add_revocations)


async def convert_revoked_links(meta: MetaClient, clock: Clock) -> None:
    """Sends the other regions the revocations that release 1.5 has stored only here."""
    missing = {
        record.name: record.value.until_unix_ms
        async for record in Records(REVOKED_LINKS, Revocation, meta=meta, clock=clock).each()
        if record.value.until_unix_ms > clock.unix_ms() and record.name not in _read_page(meta.view, record.name)
    }
    await replicate_revocations(meta, clock, missing)


def _read_page(view: ControlView, name: str) -> Mapping[str, int]:
    row = view.find_record(_SHARED.build_path(name[:1]))
    return _decode_page(row.body) if row else {}


@lru_cache(maxsize=2 * _PAGES)
def _decode_page(body: bytes) -> Mapping[str, int]:
    return (_SHARED.decode(Stored(values=tuple(body.splitlines()))) or _Page()).until_unix_ms
