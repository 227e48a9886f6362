"""Tracks presigned URLs that were revoked before their expiry, in all regions.

A revocation names a link by a hash of its signature, or all links of an operator or token. An operator's link is signed
with the bucket owner's key, so it names its creator in a signed parameter. The links of release 1.5 do not, so
those are found through the events that record them.
"""

import hashlib
import re
from collections.abc import AsyncIterator, Mapping
from dataclasses import field
from functools import lru_cache

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.api_tokens import ACT_AS_USERS, SINGLE_SIGN_ON
from dwd.meta.core.control.events.commands import EventRow, ListEvents
from dwd.meta.core.control.queries import ListApiTokens
from dwd.meta.core.control.rows import ApiTokenRow, Standing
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
SHARED_EVENT = "object.shared"
_UNMARKED_LINK = re.compile(rf", signed with key \S+; its id is ([0-9a-f]{{{LINK_ID_DIGITS}}})$")
"""Matches the event of a link that does not name its creator."""
_PAGE_DIGITS = 2
_PAGES: int = 16**_PAGE_DIGITS
"""A page holds 6,000 revocations, which is several times its share of the links that can be remembered."""


@frozen
class Revocation:
    until_unix_ms: int


@frozen
class _Page:
    """The revoked IDs of links and creators that start with the same hex digits."""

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


def has_revocation(view: ControlView, link: str, now_ms: int) -> bool:
    """Returns whether a revocation of this very link must still be kept."""
    return _read_page(view, link).get(link, 0) > now_ms


async def list_sign_ins(meta: MetaClient, clock: Clock, prefix: str) -> list[ApiTokenRow]:
    """Returns the tokens of sign-ins whose `created_by` has this prefix, while they or their links may still work."""
    rows, more, after = list[ApiTokenRow](), True, ""
    while more:
        page = await meta.read(ListApiTokens(after=after), deadline=clock.monotonic() + CALL_SECONDS)
        for row in page.tokens:
            creator, after = compute_creator_id(meta.view, f"token/{row.token}"), row.token
            is_recent = row.created_by.startswith(prefix) and row.expires_unix_ms + REVOKED_MS > clock.unix_ms()
            if is_recent and creator not in _read_page(meta.view, creator):
                rows.append(row)
        more = page.more
    return rows


async def end_links_of(meta: MetaClient, clock: Clock, *creators: str) -> None:
    """Revokes all links of each operator/NAME or token/ID. Raises the errors of a proposal.

    A person's links from sign-ins that have expired or were replaced end too.
    """
    await meta.refresh_view(deadline=clock.monotonic() + CALL_SECONDS)
    view, now_ms = meta.view, clock.unix_ms()
    tokens = [row for name in creators if (row := view.api_token(name.removeprefix("token/")))]
    ended = set(creators) - {f"token/{row.token}" for row in tokens if row.role in ACT_AS_USERS}  # these make no links
    if people := {row.created_by for row in tokens if row.created_by.startswith(SINGLE_SIGN_ON)}:
        ended.update(
            f"token/{row.token}"
            for row in await list_sign_ins(meta, clock, SINGLE_SIGN_ON)
            if row.created_by in people and (row.standing is not Standing.ENABLED or row.expires_unix_ms <= now_ms)
        )
    if ended:
        names = [compute_creator_id(view, creator) for creator in ended]
        await replicate_revocations(meta, clock, dict.fromkeys(names, now_ms + REVOKED_MS))
        links = [link async for link, event in _iter_unmarked_links(meta, clock) if event.by in ended]
        await replicate_revocations(meta, clock, dict.fromkeys(links, now_ms + REVOKED_MS))


async def replicate_revocations(meta: MetaClient, clock: Clock, until_unix_ms: Mapping[str, int]) -> None:
    """Revokes these IDs in all regions, and forgets expired revocations. Raises the errors of a proposal."""
    records, now_ms = ReplicatedRecords(_SHARED, meta=meta, clock=clock), clock.unix_ms()
    for page in sorted({name[:_PAGE_DIGITS] for name in until_unix_ms}):
        added = {name: until for name, until in until_unix_ms.items() if name.startswith(page)}

        def add_revocations(old: _Page | None, added: dict[str, int] = added) -> _Page:
            entries = (old or _Page()).until_unix_ms | added
            return _Page(until_unix_ms={name: until for name, until in entries.items() if until > now_ms})

        await records.update(page, add_revocations)


async def convert_revoked_links(meta: MetaClient, clock: Clock) -> None:
    """Replicates the revocations of release 1.5, and ends the links of the creators that it has revoked."""
    missing = {
        record.name: record.value.until_unix_ms
        async for record in Records(REVOKED_LINKS, Revocation, meta=meta, clock=clock).each()
        if record.value.until_unix_ms > clock.unix_ms() and record.name not in _read_page(meta.view, record.name)
    }
    async for link, event in _iter_unmarked_links(meta, clock):
        if _has_revoked_creator(meta.view, event) and link not in _read_page(meta.view, link):
            missing[link] = event.unix_ms + REVOKED_MS
    await replicate_revocations(meta, clock, missing)


async def _iter_unmarked_links(meta: MetaClient, clock: Clock) -> AsyncIterator[tuple[str, EventRow]]:
    """Yields the ID and the event of each link that may still work, and does not name its creator."""
    more, after = True, 0
    while more:
        query = ListEvents(after=after, since_unix_ms=max(0, clock.unix_ms() - REVOKED_MS), kinds=(SHARED_EVENT,))
        page = await meta.read(query, deadline=clock.monotonic() + CALL_SECONDS)
        for event in page.events:
            after = event.event
            if match := _UNMARKED_LINK.search(event.text):
                yield match[1], event
        more = page.more


def _has_revoked_creator(view: ControlView, event: EventRow) -> bool:
    kind, _, name = event.by.partition("/")
    if kind == "token":
        return (token := view.api_token(name)) is None or token.standing is not Standing.ENABLED
    return kind == "operator" and not any(
        row.name == name and row.standing is Standing.ENABLED and stamp_ms(row.created) <= event.unix_ms
        for row in view.operators().operators
    )


def _read_page(view: ControlView, name: str) -> Mapping[str, int]:
    row = view.find_record(_SHARED.build_path(name[:_PAGE_DIGITS]))
    return _decode_page(row.body) if row else {}


@lru_cache(maxsize=2 * _PAGES)
def _decode_page(body: bytes) -> Mapping[str, int]:
    return (_SHARED.decode(Stored(values=tuple(body.splitlines()))) or _Page()).until_unix_ms
