"""Keeps three kinds of replicated records also in the forms that release 1.4 reads and writes.

Nodes and regions on 1.4 need them, and so does a rollback. Stores and backups of 1.4 have only these forms. That
release replicates only users, keys and buckets, so the forms use names that no real user or key can have.

Invariant: no command lists or changes these users and keys. Commands ask `is_hidden_user` and `require_ordinary`.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial

from dwd.base.crdt.clock import next_dot
from dwd.base.crdt.notes import UNEDITED, Notes, edit_notes
from dwd.base.errors import AlreadyExists, InvalidArgument, NotFound
from dwd.base.ids import RegionId, Stamp
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import ChangeIam, CreateAccessKey, CreateUser, DeleteUser, SetUserState
from dwd.meta.core.control.iam.entities import (
    DIGEST_KEY_PREFIX,
    LDAP_KEY,
    LDAP_SETTINGS,
    LDAP_USER,
    STS_USER,
    Entity,
    build_edit,
)
from dwd.meta.core.control.records.commands import ABSENT, SetRecord
from dwd.meta.core.control.replication.accounts import DISABLED, USER
from dwd.meta.core.control.replication.commands import Account, AccountKind, MergeAccount
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.meta.replicated.records import DEFAULT, Stored, Write, open_record_secret, require_keyring, seal_record_secret
from dwd.meta.view import ControlView
from dwd.net.keys.access_keys import PURPOSE, AccessKey, decrypt_secret, encrypt_secret
from dwd.net.keys.keyring import Keyring

_LOCAL_PAGES, _SHARED_PAGES, _ENTRIES = "key.deleted/", "deleted/", "entries"
_NO_OWNER = f"{10**18 - 1} {STS_USER}"
"""No user has this creation time, so the key stays disabled. Cluster files ignore the keys under this user name."""
_REVOKED = "revoked:"


class DirectoryKey:
    """The lookup password is the secret of a disabled access key, and the LDAP settings are an attribute of it."""

    is_required = True

    def list_names(self, view: ControlView, _prefix: str) -> list[str]:
        return [DEFAULT] if view.access_key(LDAP_KEY).key else []

    def read(self, view: ControlView, _name: str) -> Stored:
        if view.access_key(LDAP_KEY).key is None:
            return Stored()
        answer, attributes, _ = view.read_key_with_attributes(LDAP_KEY)
        if (key := answer.key) is None or LDAP_SETTINGS not in attributes:
            return Stored()
        value = _encode(settings=attributes[LDAP_SETTINGS])
        return Stored(values=(value,), open_secret=lambda ring: _open_key(key, ring).encode())

    async def write(self, meta: MetaClient, ring: Keyring | None, _old: Stored, new: Write, deadline: float) -> None:
        if not new.value:
            await meta.control(DeleteUser(name=LDAP_USER), deadline=deadline)
            return
        with suppress(AlreadyExists):
            await meta.control(CreateUser(name=LDAP_USER), deadline=deadline)
        await meta.control(SetUserState(name=LDAP_USER, standing=Standing.DISABLED), deadline=deadline)
        sealed = encrypt_secret(require_keyring(ring), AccessKey(id=LDAP_KEY, secret=new.secret.decode()))
        key = CreateAccessKey(access_key=LDAP_KEY, user=LDAP_USER, sealed_secret=sealed, disabled=True, replace=True)
        edit = build_edit(Entity.KEY, LDAP_KEY, {LDAP_SETTINGS: json.loads(new.value)["settings"]})
        await meta.control(ChangeIam(edits=(edit,), key=key), deadline=deadline)


class SessionAttributes:
    """A revocation of sessions is the attribute `revoked:IDENTITY:TIME` of STS_USER, and lists the sealing keys."""

    is_required = False

    def list_names(self, view: ControlView, _prefix: str) -> list[str]:
        return [DEFAULT] if self.read(view, DEFAULT).values else []

    def read(self, view: ControlView, _name: str) -> Stored:
        entries = []
        for name, keys in sorted(view.iam_attributes(Entity.USER, STS_USER).items()):
            if name.startswith(_REVOKED):
                _, identity, until = name.split(":")
                entries.append({"identity": identity, "until_unix_ms": int(until), "keys": keys.split()})
        return Stored(values=(_encode(entries=entries),) if entries else ())

    async def write(self, meta: MetaClient, _ring: Keyring | None, old: Stored, new: Write, deadline: float) -> None:
        before, after = self._build_attributes(*old.values), self._build_attributes(new.value)
        changes = dict.fromkeys(before.keys() - after.keys(), "") | dict(after.items() - before.items())
        await meta.control(ChangeIam(edits=(build_edit(Entity.USER, STS_USER, changes),)), deadline=deadline)

    def _build_attributes(self, value: bytes = b"") -> dict[str, str]:
        entries = json.loads(value)[_ENTRIES] if value else ()
        return {f"{_REVOKED}{entry['identity']}:{entry['until_unix_ms']}": " ".join(entry["keys"]) for entry in entries}


class DeletedKeyPages:
    """A page of deleted keys, named PAGE/KEY after its HMAC key, is a local record in the region that wrote it.

    Other regions get the page as the tombstone of an access key, and the HMAC key as a disabled access key.
    """

    is_required = False

    def list_names(self, view: ControlView, prefix: str) -> list[str]:
        names = [account.name.removeprefix(_SHARED_PAGES) for account in view.list_key_accounts(_SHARED_PAGES + prefix)]
        if row := view.find_record(_LOCAL_PAGES + prefix.removesuffix("/")):
            names.append(prefix + json.loads(row.body)["key_name"])
        return names

    def find_own_key(self, view: ControlView, ring: Keyring, page: str) -> bytes:
        """Returns the HMAC key that this region must go on using for the page, or nothing if the page is new."""
        row = view.find_record(_LOCAL_PAGES + page)
        return open_record_secret(row, ring) if row else b""

    def is_unshared(self, view: ControlView, name: str) -> bool:
        """Returns whether this region's page has changes that it did not send, such as those from before it joined."""
        page, _, key_name = name.partition("/")
        if (row := view.find_record(_LOCAL_PAGES + page)) is None:
            return False
        own, shared = json.loads(row.body), _read_notes(view, _SHARED_PAGES + name)
        return bool(own["key_name"] == key_name and own["dot"] > max(shared.seen, default=0))

    def read(self, view: ControlView, name: str) -> Stored:
        page, _, key_name = name.partition("/")
        shared = _read_notes(view, _SHARED_PAGES + name).values(_ENTRIES)
        values = tuple(_encode(entries=value.split(",")) for value in shared)
        row = view.find_record(_LOCAL_PAGES + page)
        if row and json.loads(row.body)["key_name"] == key_name:
            open_secret = partial(open_record_secret, row)
            return Stored(values=(*values, row.body), revision=row.revision, open_secret=open_secret)
        if key := view.access_key(DIGEST_KEY_PREFIX + key_name).key:
            return Stored(values=values, open_secret=lambda ring: bytes.fromhex(_open_key(key, ring)))
        return Stored(values=values)

    async def write(self, meta: MetaClient, ring: Keyring | None, old: Stored, new: Write, deadline: float) -> None:
        (page, _, key_name), ring = new.name.partition("/"), require_keyring(ring)
        path, entries = _LOCAL_PAGES + page, json.loads(new.value)[_ENTRIES]
        shared, federation = _read_notes(meta.view, _SHARED_PAGES + new.name), meta.view.federation()
        last_dot = 0 if old.revision == ABSENT else json.loads(old.values[-1])["dot"]
        dot = next_dot(max((last_dot, *shared.seen)), Stamp(0), federation.own.number if federation else RegionId(0))
        body, sealed = _encode(entries=entries, key_name=key_name, dot=dot), seal_record_secret(ring, path, new.secret)
        await meta.control(SetRecord(path=path, body=body, expected=old.revision, sealed=sealed), deadline=deadline)
        if federation:
            await _share_key(meta, ring, AccessKey(id=DIGEST_KEY_PREFIX + key_name, secret=new.secret.hex()), deadline)
            notes = edit_notes(shared, {_ENTRIES: ",".join(entries), DISABLED: "yes"}, dot)
            account = Account(kind=AccountKind.KEY, name=_SHARED_PAGES + new.name, notes=notes)
            await meta.control(MergeAccount(account=account), deadline=deadline)


@asynccontextmanager
async def keep_digest_keys(meta: MetaClient, ring: Keyring, user: str, deadline: float) -> AsyncIterator[None]:
    """Wraps the deletion of a user, and shares again the HMAC keys that were stored under that name."""
    accounts = meta.view.list_key_accounts(DIGEST_KEY_PREFIX) if user == STS_USER else []
    rows = [meta.view.access_key(account.name).key for account in accounts]
    yield
    for row in filter(None, rows):
        await meta.refresh_view(deadline=deadline)
        await _share_key(meta, ring, AccessKey(id=row.access_key, secret=_open_key(row, ring)), deadline)


def is_hidden_user(name: str) -> bool:
    return name == LDAP_USER


def require_ordinary(kind: Entity, name: str) -> None:
    """Raises NotFound for a user, and InvalidArgument for an access key, that is kept for release 1.4."""
    if kind is Entity.USER and is_hidden_user(name):
        raise NotFound("user.not_found", f"user {name!r} not found", hint="use `dwctl ldap` for the directory")
    if kind is Entity.KEY and name == LDAP_KEY:
        raise InvalidArgument("key.bad_id", "this key holds the directory's settings", hint="use `dwctl ldap`")
    if kind is Entity.KEY and name.startswith(DIGEST_KEY_PREFIX):
        message = "the cluster needs this key to recognize revoked secrets"
        raise InvalidArgument("key.bad_id", message, hint="leave it as it is: it grants no access")


async def _share_key(meta: MetaClient, ring: Keyring, key: AccessKey, deadline: float) -> None:
    if (federation := meta.view.federation()) and meta.view.access_key(key.id).key is None:
        old = _read_notes(meta.view, key.id)
        dot = next_dot(max(old.seen, default=0), Stamp(0), federation.own.number)
        notes = edit_notes(old, {USER: _NO_OWNER, DISABLED: "yes"}, dot)
        account = Account(kind=AccountKind.KEY, name=key.id, notes=notes)
        await meta.control(MergeAccount(account=account, box=encrypt_secret(ring, key)), deadline=deadline)


def _read_notes(view: ControlView, name: str) -> Notes:
    return next((account.notes for account in view.list_key_accounts(name)), UNEDITED)


def _open_key(row: AccessKeyRow, ring: Keyring) -> str:
    return decrypt_secret(ring.for_purpose(PURPOSE), row.access_key, row.sealed_secret)


def _encode(**fields: object) -> bytes:
    return json.dumps(fields, separators=(",", ":")).encode()
