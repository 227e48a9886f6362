"""Remembers deleted access keys, so that a cluster file cannot bring back a secret that has leaked.

Each deleted ID has an entry in one of 256 pages of limited size. It counts the ID's revocations, and holds an HMAC of
each revoked secret. A page is a record, which backups include. The record's encrypted secret is the HMAC key.

Other regions get both in forms that every release stores and forwards, under names that no real key can have. A page
is the tombstone of an access key. The HMAC key is the secret of an access key that stays disabled.
"""

from __future__ import annotations

import hmac
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import replace
from hashlib import sha256
from typing import TYPE_CHECKING

import structlog

from dwd.base.crdt.clock import next_dot
from dwd.base.crdt.notes import UNEDITED, Notes, edit_notes
from dwd.base.errors import Busy, Conflict, Corrupt, InvalidArgument, NoSpace, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp
from dwd.base.json_form import from_json
from dwd.meta.core.control.iam.entities import DIGEST_KEY_PREFIX, LDAP_KEY, STS_USER
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.control.replication.accounts import DISABLED, USER
from dwd.meta.core.control.replication.commands import Account, AccountKind, MergeAccount
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.meta.records import Records, retry_on_conflict
from dwd.meta.view import ControlView
from dwd.net.keys.access_keys import PURPOSE, AccessKey, decrypt_secret, encrypt_secret
from dwd.net.keys.keyring import Keyring
from dwd.net.pki.rewrap import RECORD_PURPOSE

if TYPE_CHECKING:
    from dwd.api.admin.context import AdminContext

PAGE_BYTES_MAX = 28_000
"""Together, the pages cover more than 100,000 keys."""
DIGESTS_SPARED = 8
"""A full page first shortens the entries with more digests than this, and then drops its oldest entries."""
_PAGE_CHARACTERS, _DIGEST_CHARACTERS = 2, 16
_KIND = "key.deleted"
_DISABLED = "\ndisabled\n"
_PAGE_PREFIX = "deleted/"
_ENTRIES = "entries"
_NO_OWNER = f"{10**18 - 1} {STS_USER}"
"""No user has this creation time, so the key stays disabled. Cluster files ignore the keys under this user name."""

_log = structlog.get_logger("dwd.admin")


@frozen
class _Page:
    entries: tuple[str, ...] = ()
    """Oldest first. Each is the hash of an ID, its number of revocations and its digests, separated by spaces."""
    key_name: str = ""
    dot: int = 0
    """Orders the copies of this page that other regions get."""


class DeletedKeys:
    def __init__(self, context: AdminContext) -> None:
        self._context, self._view, self._ring = context, context.meta.view, context.keyring()
        self._pages = Records(_KIND, _Page, meta=context.meta, clock=context.clock, ring=self._ring)

    async def add(self, key: AccessKeyRow, *, revoke: bool) -> None:
        """Records a key that is about to be deleted. A lack of room is only logged, because a leaked key must go."""
        key_id = key.access_key
        try:
            secret = decrypt_secret(self._ring.for_purpose(PURPOSE), key_id, key.sealed_secret)
            if not revoke:
                secret = "" if key.standing is Standing.ENABLED else _DISABLED + secret
            await retry_on_conflict(_KIND, lambda: self._try_add(key_id, secret, revoke=revoke))
        except (Busy, Conflict, Corrupt, NoSpace, VersionRefused) as error:
            _log.warning("cannot remember a deleted key; remove it from cluster files", key=key_id, error=error.message)

    @asynccontextmanager
    async def keep_digest_keys(self, user: str) -> AsyncIterator[None]:
        """Wraps the deletion of a user, and shares again the HMAC keys that were stored under that name."""
        rows = [self._view.access_key(account.name).key for account in self._view.list_key_accounts(DIGEST_KEY_PREFIX)]
        yield
        if user == STS_USER and (federation := self._view.federation()):
            await self._context.meta.refresh_view(deadline=self._context.deadline())
            for row in filter(None, rows):
                secret = decrypt_secret(self._ring.for_purpose(PURPOSE), row.access_key, row.sealed_secret)
                await self._share_key(AccessKey(id=row.access_key, secret=secret), federation.own.number)

    async def _try_add(self, key_id: str, secret: str, *, revoke: bool) -> None:
        name, federation = _choose_page(key_id), self._view.federation()
        old = await self._pages.find(name)
        key = (old and self._pages.decrypt_secret(old)) or await self._pages.ensure_key("key", _Page())
        page = replace(old.value if old else _Page(), key_name=_hash(key.hex()))
        account = f"{_PAGE_PREFIX}{name}/{page.key_name}"
        shared = self._read_notes(account)
        is_behind = max(shared.seen, default=0) > page.dot  # this region was restored from an older state
        entries = (*page.entries, *(_list_entries(shared) if is_behind else ()))
        digests = [_compute_digest(key, key_id, secret)] if secret else []
        own = federation.own.number if federation else RegionId(0)
        dot = next_dot(max((page.dot, *shared.seen)), Stamp(0), own)
        page = replace(page, entries=_append(entries, key_id, digests, revoke=revoke), dot=dot)
        await self._pages.put(name, page, expected=old.revision if old else ABSENT, secret=key)
        if federation:
            await self._share_key(AccessKey(id=DIGEST_KEY_PREFIX + page.key_name, secret=key.hex()), own)
            await self._merge(account, edit_notes(shared, {_ENTRIES: ",".join(page.entries), DISABLED: "yes"}, dot))

    async def _share_key(self, key: AccessKey, own: RegionId) -> None:
        if self._view.access_key(key.id).key is None:
            old = self._read_notes(key.id)
            dot = next_dot(max(old.seen, default=0), Stamp(0), own)
            notes = edit_notes(old, {USER: _NO_OWNER, DISABLED: "yes"}, dot)
            await self._merge(key.id, notes, encrypt_secret(self._ring, key))

    def _read_notes(self, name: str) -> Notes:
        return next((account.notes for account in self._view.list_key_accounts(name)), UNEDITED)

    async def _merge(self, name: str, notes: Notes, box: bytes = b"") -> None:
        command = MergeAccount(account=Account(kind=AccountKind.KEY, name=name, notes=notes), box=box)
        await self._context.meta.control(command, deadline=self._context.deadline())


def require_ordinary_key(key_id: str) -> None:
    if key_id == LDAP_KEY:
        raise InvalidArgument("key.bad_id", "this key holds the directory's settings", hint="use `dwctl ldap`")
    if key_id.startswith(DIGEST_KEY_PREFIX):
        message = "the cluster needs this key to recognize revoked secrets"
        raise InvalidArgument("key.bad_id", message, hint="leave it as it is: it grants no access")


def was_deleted(view: ControlView, key_id: str) -> bool:
    """Returns whether the deletion of a key with this ID was recorded, which releases before 1.4 do not do."""
    return bool(_find_entries(view, key_id))


def is_revoked(view: ControlView, ring: Keyring, key_id: str, secret: str) -> bool:
    """Returns whether the local replica knows that a key with this ID and secret was revoked in any region.

    Without a secret, any deletion counts. If an HMAC key is missing, every secret counts as one of its digests.
    """
    if not secret:
        return was_deleted(view, key_id)
    for key_name, _, digests in _find_entries(view, key_id):
        key = _find_key(view, ring, key_id, key_name)
        if digests and (key is None or _compute_digest(key, key_id, secret) in digests):
            return True
    return False


def was_pruned_while_disabled(view: ControlView, ring: Keyring, key_id: str, secret: str) -> bool:
    return is_revoked(view, ring, key_id, _DISABLED + secret)


def count_revocations(view: ControlView, key_id: str) -> int:
    highest = {key_name: count for key_name, count, _ in sorted(_find_entries(view, key_id))}
    return sum(highest.values())


def _find_entries(view: ControlView, key_id: str) -> list[tuple[str, int, list[str]]]:
    """Returns the name of the HMAC key, the number of revocations and the digests, from each page that has the ID."""
    name, wanted = _choose_page(key_id), _hash(key_id)
    pages = [from_json(_Page, row.body) for row in view.records(f"{_KIND}/{name}")]
    for account in view.list_key_accounts(f"{_PAGE_PREFIX}{name}/"):
        key_name = account.name.rpartition("/")[2]
        pages.append(_Page(entries=_list_entries(account.notes), key_name=key_name))
    matches = ((page.key_name, entry.split()) for page in pages for entry in page.entries if entry.startswith(wanted))
    return [(key_name, int(count), digests) for key_name, (_, count, *digests) in matches]


def _find_key(view: ControlView, ring: Keyring, key_id: str, key_name: str) -> bytes | None:
    for row in view.records(f"{_KIND}/{_choose_page(key_id)}"):
        if from_json(_Page, row.body).key_name == key_name:
            return ring.for_purpose(RECORD_PURPOSE).open(row.sealed, context=row.path.encode())
    if shared := view.access_key(DIGEST_KEY_PREFIX + key_name).key:
        return bytes.fromhex(decrypt_secret(ring.for_purpose(PURPOSE), shared.access_key, shared.sealed_secret))
    return None


def _list_entries(notes: Notes) -> tuple[str, ...]:
    return tuple(entry for value in notes.values(_ENTRIES) for entry in value.split(","))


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
        _log.warning("forgot an old revoked secret to make room; remove revoked secrets from cluster files")
    return tuple(page)


def _choose_page(key_id: str) -> str:
    return _hash(key_id)[:_PAGE_CHARACTERS]


def _hash(text: str) -> str:
    return sha256(text.encode()).hexdigest()[:_DIGEST_CHARACTERS]


def _compute_digest(key: bytes, key_id: str, secret: str) -> str:
    return hmac.new(key, f"{key_id}\n{secret}".encode(), sha256).hexdigest()[:_DIGEST_CHARACTERS]
