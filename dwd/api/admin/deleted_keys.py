"""Remembers deleted access keys, so that a cluster file cannot bring back a secret that has leaked.

Each deleted ID has an entry in one of 256 pages of limited size. It counts the ID's revocations, and holds an HMAC of
each revoked secret. Each region writes its own pages, with its own HMAC key. A page is a replicated record named
PAGE/KEY, whose secret is that key.
"""

import asyncio
import hmac
from collections.abc import Iterable
from hashlib import sha256
from typing import TYPE_CHECKING

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, Corrupt, NoSpace, VersionRefused
from dwd.base.frozen import frozen
from dwd.meta.client import MetaClient
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.meta.records import Records
from dwd.meta.replicated import release_1_4
from dwd.meta.replicated.records import RecordKind, ReplicatedRecords
from dwd.meta.view import ControlView
from dwd.net.keys.access_keys import PURPOSE, decrypt_secret
from dwd.net.keys.keyring import Keyring

if TYPE_CHECKING:
    from dwd.api.admin.context import AdminContext

PAGE_BYTES_MAX = 28_000
"""Together, the pages cover more than 100,000 keys."""
DIGESTS_SPARED = 8
"""A full page first shortens the entries with more digests than this, and then drops its oldest entries."""
_PAGE_CHARACTERS, _DIGEST_CHARACTERS = 2, 16
_KIND = "key.deleted"
_DISABLED = "\ndisabled\n"

_log = structlog.get_logger("dwd.admin")


@frozen
class _Page:
    entries: tuple[str, ...] = ()
    """Oldest first. Each is the hash of an ID, its number of revocations and its digests, separated by spaces."""


def _merge_pages(earlier: _Page, later: _Page) -> _Page:
    """Keeps each ID with its higher number of revocations, and with the digests of both pages."""
    by_id = {entry[:_DIGEST_CHARACTERS]: entry for entry in earlier.entries}
    for entry in later.entries:
        name, count, *digests = entry.split()
        _, other_count, *other_digests = by_id.pop(name, entry).split()
        by_id[name] = " ".join([name, max(count, other_count, key=int), *dict.fromkeys(other_digests + digests)])
    return _Page(entries=tuple(by_id.values()))


PAGES = RecordKind(name=_KIND, shape=_Page, merge=_merge_pages, former=release_1_4.DeletedKeyPages())


class DeletedKeys:
    def __init__(self, context: AdminContext) -> None:
        self._ring = context.keyring()
        self._pages = ReplicatedRecords(PAGES, meta=context.meta, clock=context.clock, ring=self._ring)
        self._own_keys = Records(_KIND, _Page, meta=context.meta, clock=context.clock, ring=self._ring)

    async def add(self, key: AccessKeyRow, *, revoke: bool) -> None:
        """Records a key that is about to be deleted. A lack of room is only logged, because a leaked key must go."""
        key_id = key.access_key
        try:
            secret = decrypt_secret(self._ring.for_purpose(PURPOSE), key_id, key.sealed_secret)
            if not revoke:
                secret = "" if key.standing is Standing.ENABLED else _DISABLED + secret
            await self._add_entry(key_id, secret, revoke=revoke)
        except (Busy, Conflict, Corrupt, NoSpace, VersionRefused) as error:
            _log.warning(
                "cannot remember a deleted key", id=key_id, error=error.message, hint="remove it from cluster files"
            )

    async def _add_entry(self, key_id: str, secret: str, *, revoke: bool) -> None:
        page = _choose_page(key_id)
        key = await self._own_keys.ensure_key("key", _Page())
        digests = [_compute_digest(key, key_id, secret)] if secret else []

        def append(old: _Page | None) -> _Page:
            return _Page(entries=_append(old.entries if old else (), key_id, digests, revoke=revoke))

        await self._pages.update(f"{page}/{_hash(key.hex())}", append, secret=key)


async def convert_pages(meta: MetaClient, clock: Clock, ring: Keyring) -> None:
    """Adds to the records what only the pages of release 1.4 have. Other regions and their backups then get it.

    A page from another region waits until its HMAC key has arrived.
    """
    pages, view = ReplicatedRecords(PAGES, meta=meta, clock=clock, ring=ring), meta.view
    for number in range(16**_PAGE_CHARACTERS):
        for name in PAGES.list_names(view, f"{number:0{_PAGE_CHARACTERS}x}/"):
            record, former = PAGES.read_stored(view, name)
            if former.open_secret and PAGES.decode(record) != PAGES.decode(PAGES.combine(record, former)):
                await pages.copy_to_record(name)
        await asyncio.sleep(0)


def require_ordinary_key(key_id: str) -> None:
    release_1_4.require_ordinary(Entity.KEY, key_id)


def was_deleted(view: ControlView, key_id: str) -> bool:
    """Returns whether the deletion of a key with this ID was recorded, which releases before 1.4 do not do."""
    return bool(_find_entries(view, key_id))


def is_revoked(view: ControlView, ring: Keyring, key_id: str, secret: str) -> bool:
    """Returns whether the local replica knows that a key with this ID and secret was revoked in any region.

    Without a secret, any deletion counts. If an HMAC key is missing, every secret counts as one of its digests.
    """
    if not secret:
        return was_deleted(view, key_id)
    for name, _, digests in _find_entries(view, key_id):
        _, key = PAGES.find_with_secret(view, ring, name)
        if digests and (not key or _compute_digest(key, key_id, secret) in digests):
            return True
    return False


def was_pruned_while_disabled(view: ControlView, ring: Keyring, key_id: str, secret: str) -> bool:
    return is_revoked(view, ring, key_id, _DISABLED + secret)


def count_revocations(view: ControlView, key_id: str) -> int:
    return sum(count for _, count, _ in _find_entries(view, key_id))


def _find_entries(view: ControlView, key_id: str) -> list[tuple[str, int, list[str]]]:
    """Returns the page's name, the number of revocations and the digests, from each page that has the ID."""
    names, wanted = PAGES.list_names(view, f"{_choose_page(key_id)}/"), _hash(key_id)
    pages = ((name, PAGES.find(view, name) or _Page()) for name in names)
    matches = ((name, entry.split()) for name, page in pages for entry in page.entries if entry.startswith(wanted))
    return [(name, int(count), digests) for name, (_, count, *digests) in matches]


def _append(entries: Iterable[str], key_id: str, digests: list[str], *, revoke: bool) -> tuple[str, ...]:
    by_id, name = {entry[:_DIGEST_CHARACTERS]: entry for entry in entries}, _hash(key_id)
    _, count, *older = by_id.pop(name, f"{name} 0").split()
    newest = [name, str(int(count) + revoke), *(digest for digest in older if digest not in digests), *digests]
    page = [*by_id.values(), " ".join(newest)]
    while len('", "'.join(page)) > PAGE_BYTES_MAX:
        longest = max(page, key=len)
        name, count, *older = longest.split()
        if len(older) > DIGESTS_SPARED:
            page[page.index(longest)] = " ".join([name, count, *older[1:]])
        else:
            del page[0]
        _log.warning("forgot an old revoked secret to make room", hint="remove revoked secrets from cluster files")
    return tuple(page)


def _choose_page(key_id: str) -> str:
    return _hash(key_id)[:_PAGE_CHARACTERS]


def _hash(text: str) -> str:
    return sha256(text.encode()).hexdigest()[:_DIGEST_CHARACTERS]


def _compute_digest(key: bytes, key_id: str, secret: str) -> str:
    return hmac.new(key, f"{key_id}\n{secret}".encode(), sha256).hexdigest()[:_DIGEST_CHARACTERS]
