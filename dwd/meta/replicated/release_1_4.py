"""Reads three kinds of replicated records from the forms of release 1.4, and still writes one of them.

Stores and backups may have only these forms, and release 1.5 writes them beside the records. Finalizing an upgrade
copies them into the records (`dwd.api.admin.record_conversion`). They are not deleted, because another region could
receive the deletion before the record. Release 1.4 replicates only users, keys and buckets, so the forms use names that
no real user or key can have.

Revocations are written only as records, which release 1.5 reads too. The LDAP settings are also written in the old
form, even at version 23: release 1.5 takes them as deleted without it, and another region may run that release at any
time. The next release can stop, by writing records with the field `standalone`.

Invariant: no command lists or changes these users and keys. Commands ask `is_hidden_user` and `require_ordinary`.
"""

import json
import secrets
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from dwd.base.crdt.notes import UNEDITED, Notes
from dwd.base.errors import AlreadyExists, InvalidArgument, NotFound
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import ChangeIam, CreateAccessKey, CreateUser, DeleteUser, SetUserState
from dwd.meta.core.control.iam.details import compute_digest
from dwd.meta.core.control.iam.entities import (
    DIGEST_KEY_PREFIX,
    LDAP_KEY,
    LDAP_SETTINGS,
    LDAP_USER,
    STS_USER,
    Entity,
    build_edit,
)
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.meta.records import retry_on_conflict
from dwd.meta.replicated.records import DEFAULT, Stored, open_record_secret
from dwd.meta.view import ControlView
from dwd.net.keys.access_keys import PURPOSE, AccessKey, decrypt_secret, encrypt_secret
from dwd.net.keys.keyring import Keyring

_LOCAL_PAGES, _SHARED_PAGES, _ENTRIES = "key.deleted/", "deleted/", "entries"
_LDAP_REVISION = "ldap-revision"
_REVOKED = "revoked:"


class DirectoryKey:
    """The lookup password is the secret of a disabled access key, and the LDAP settings are an attribute of it.

    This form overrides the record, which release 1.4 leaves behind when it changes or deletes the settings.
    """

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

    def combine(self, record: Stored, former: Stored) -> Stored:
        return record if record.values and json.loads(record.values[-1]).get("standalone") else former


async def write_directory_key(
    meta: MetaClient,
    ring: Keyring,
    settings: str,
    password: str,
    deadline: float,
    check: Callable[[], None] | None = None,
) -> None:
    """Replaces the settings and the password, unless `check` raises for those that the local replica has.

    Replacing the key clears its attributes. So the write depends on a revision among those of the key's user.
    """
    with suppress(AlreadyExists):
        await meta.control(CreateUser(name=LDAP_USER), deadline=deadline)
    await meta.control(SetUserState(name=LDAP_USER, standing=Standing.DISABLED), deadline=deadline)
    sealed = encrypt_secret(ring, AccessKey(id=LDAP_KEY, secret=password))
    key = CreateAccessKey(access_key=LDAP_KEY, user=LDAP_USER, sealed_secret=sealed, disabled=True, replace=True)
    edit = build_edit(Entity.KEY, LDAP_KEY, {LDAP_SETTINGS: settings})
    revision = build_edit(Entity.USER, LDAP_USER, {_LDAP_REVISION: secrets.token_hex()})

    async def try_write() -> None:
        await meta.refresh_view(deadline=deadline)
        guard = replace(revision, expected=compute_digest(meta.view.iam_attributes(Entity.USER, LDAP_USER)))
        if check:
            check()
        await meta.control(ChangeIam(edits=(guard, edit), key=key), deadline=deadline)

    await retry_on_conflict(LDAP_KEY, try_write, conflict="iam.changed")


async def delete_directory_key(meta: MetaClient, deadline: float) -> None:
    with suppress(NotFound):
        await meta.control(DeleteUser(name=LDAP_USER), deadline=deadline)


class SessionAttributes:
    """A revocation of sessions is the attribute `revoked:IDENTITY:TIME` of STS_USER, and lists the sealing keys."""

    def list_names(self, view: ControlView, _prefix: str) -> list[str]:
        return [DEFAULT] if self.read(view, DEFAULT).values else []

    def read(self, view: ControlView, _name: str) -> Stored:
        entries = []
        for name, keys in sorted(view.iam_attributes(Entity.USER, STS_USER).items()):
            if name.startswith(_REVOKED):
                _, identity, until = name.split(":")
                entries.append({"identity": identity, "until_unix_ms": int(until), "keys": keys.split()})
        return Stored(values=(_encode(entries=entries),) if entries else ())

    def combine(self, record: Stored, former: Stored) -> Stored:
        return _join_forms(record, former)


class DeletedKeyPages:
    """A page of deleted keys, named PAGE/KEY after its HMAC key, is a local record in the region that wrote it.

    Other regions get the page as the tombstone of an access key, and the HMAC key as a disabled access key.
    """

    def list_names(self, view: ControlView, prefix: str) -> list[str]:
        names = [account.name.removeprefix(_SHARED_PAGES) for account in view.list_key_accounts(_SHARED_PAGES + prefix)]
        if row := view.find_record(_LOCAL_PAGES + prefix.removesuffix("/")):
            names.append(prefix + json.loads(row.body)["key_name"])
        return names

    def read(self, view: ControlView, name: str) -> Stored:
        page, _, key_name = name.partition("/")
        shared = _read_notes(view, _SHARED_PAGES + name).values(_ENTRIES)
        values = tuple(_encode(entries=value.split(",")) for value in shared)
        row = view.find_record(_LOCAL_PAGES + page)
        if row and json.loads(row.body)["key_name"] == key_name:
            open_secret = partial(open_record_secret, row)
            return Stored(values=(*values, row.body), open_secret=open_secret)
        if key := view.access_key(DIGEST_KEY_PREFIX + key_name).key:
            return Stored(values=values, open_secret=lambda ring: bytes.fromhex(_open_key(key, ring)))
        return Stored(values=values)

    def combine(self, record: Stored, former: Stored) -> Stored:
        return _join_forms(record, former)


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


def _join_forms(record: Stored, former: Stored) -> Stored:
    """Puts the former values first. A full page drops its first entries, and the newest are only in the record."""
    return Stored(values=former.values + record.values, open_secret=record.open_secret or former.open_secret)


def _read_notes(view: ControlView, name: str) -> Notes:
    return next((account.notes for account in view.list_key_accounts(name)), UNEDITED)


def _open_key(row: AccessKeyRow, ring: Keyring) -> str:
    return decrypt_secret(ring.for_purpose(PURPOSE), row.access_key, row.sealed_secret)


def _encode(**fields: object) -> bytes:
    return json.dumps(fields, separators=(",", ":")).encode()
