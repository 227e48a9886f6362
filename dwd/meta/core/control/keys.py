"""Stores named (KMS-style) encryption keys, and rotates the keyring that encrypts the cluster's secrets.

An encrypted secret is called a box. A rotation has three steps:

1. RotateKeyring adds a keyring version. From then on, every secret in a command must use that version.
2. RewrapBoxes re-encrypts the stored secrets. Because of step 1, no secret with an old version can appear again.
3. RetireKeys checks that no stored secret uses an old version, and drops the old versions.

A rotation never rewrites object data. That data depends on bucket keys and named keys, which are only re-encrypted.
"""

import re
from collections.abc import Iterator
from typing import assert_never

from dwd.base.errors import AlreadyExists, Busy, Conflict, InvalidArgument, NotFound
from dwd.base.ids import Stamp
from dwd.meta.core.control import authorities, remotes
from dwd.meta.core.control.commands import (
    CreateNamedKey,
    KeyCommand,
    RetireKeys,
    RewrapBoxes,
    RotateKeyring,
    SetNamedKeyState,
)
from dwd.meta.core.control.keyring_version import read_keyring_version, require_current_key
from dwd.meta.core.control.queries import BoxesAnswer, ListBoxes
from dwd.meta.core.control.records import table as records
from dwd.meta.core.control.rows import BoxKind, NamedKeyRow, SealedBox, SealedRing, Standing
from dwd.meta.core.control.state import Control, Part, check_blob
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader
from dwd.net.keys.boxes import OVERHEAD_BYTES, box_version

NAMED_KEYS_MAX = 1_000
BOXES_PAGE_MAX = 1_000
_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}")
_TABLES = {
    BoxKind.AUTHORITY: ("cluster", "''", "sealed_authority_key"),
    BoxKind.ACCESS_KEY: ("access_keys", "access_key", "sealed_secret"),
    BoxKind.BUCKET: ("buckets", "name", "sealed_key"),
    BoxKind.NAMED_KEY: ("named_keys", "name", "sealed_key"),
    BoxKind.REMOTE: ("remotes", "name", "sealed_keys"),
    BoxKind.RECORD: ("records", "path", "sealed"),
}
"""The table, name column and ciphertext column for each kind of secret."""
_PARTS = {
    BoxKind.AUTHORITY: Part.TOPOLOGY,
    BoxKind.ACCESS_KEY: Part.USERS,
    BoxKind.BUCKET: Part.BUCKETS,
    BoxKind.NAMED_KEY: Part.BUCKETS,
    BoxKind.REMOTE: Part.REMOTES,
    BoxKind.RECORD: Part.RECORDS,
}


def apply(control: Control, command: KeyCommand, at: At) -> Receipt:
    """Applies a command for named keys or keyring rotation, or raises DwError before the first write."""
    match command:
        case CreateNamedKey():
            return create_named_key(control, command, at)
        case SetNamedKeyState():
            return set_named_key_state(control, command, at)
        case RotateKeyring():
            return rotate_keyring(control, command, at)
        case RewrapBoxes():
            return rewrap_boxes(control, command, at)
        case RetireKeys():
            return retire_keys(control, command, at)
        case _:
            assert_never(command)


def create_named_key(control: Control, command: CreateNamedKey, at: At) -> Receipt:
    if _NAME.fullmatch(command.name) is None:
        raise InvalidArgument("meta.named_key", "a key's name has 1 to 63 letters, digits, dots, dashes, underscores")
    check_blob(command.sealed_key)
    require_current_key(control, command.sealed_key)
    if control.tx.row("SELECT 1 FROM named_keys WHERE name = ?", (command.name,)) is not None:
        raise AlreadyExists("meta.named_key_exists", f"there is a key named {command.name}")
    count = control.tx.row("SELECT count(*) FROM named_keys") or (0,)
    if count[0] >= NAMED_KEYS_MAX:
        raise Busy("meta.named_keys", f"there may be {NAMED_KEYS_MAX} named keys")
    control.tx.run(
        "INSERT INTO named_keys VALUES (?, ?, ?, ?)", (command.name, Standing.ENABLED, at.stamp, command.sealed_key)
    )
    control.touched.add(Part.BUCKETS)
    return Receipt(index=at.index, stamp=at.stamp)


def set_named_key_state(control: Control, command: SetNamedKeyState, at: At) -> Receipt:
    control.tx.run("UPDATE named_keys SET standing = ? WHERE name = ?", (command.standing, command.name))
    if not control.tx.changed():
        raise NotFound("objects.no_such_named_key", f"there is no key named {command.name[:64]}")
    control.touched.add(Part.BUCKETS)
    return Receipt(index=at.index, stamp=at.stamp, existed=True)


def rotate_keyring(control: Control, command: RotateKeyring, at: At) -> Receipt:
    if command.version != read_keyring_version(control.tx) + 1:
        raise Conflict("meta.keyring_changed", "the keyring was rotated meanwhile")
    if authorities.find_staged(control.tx) is not None:
        raise Conflict(
            "meta.keyring_waits", "a new authority is being put in place: its key is sealed with the present"
        )
    _store_keyrings(control, command.rings)
    control.tx.run("UPDATE cluster SET keyring_version = ?", (command.version,))
    return Receipt(index=at.index, stamp=at.stamp)


def rewrap_boxes(control: Control, command: RewrapBoxes, at: At) -> Receipt:
    for change in command.boxes:
        check_blob(change.new)
        require_current_key(control, change.new)
    count = 0
    for change in command.boxes:
        table, name, box = _TABLES[change.kind]
        control.tx.run(
            f"UPDATE {table} SET {box} = ? WHERE {name} = ? AND {box} = ?",
            (change.new, change.name, change.old),
        )
        if control.tx.changed():
            count += 1
            control.touched.add(_PARTS[change.kind])
    return Receipt(index=at.index, stamp=at.stamp, count=count)


def retire_keys(control: Control, command: RetireKeys, at: At) -> Receipt:
    if command.version != read_keyring_version(control.tx):
        raise Conflict("meta.keyring_changed", "the keyring was rotated meanwhile")
    for kind in BoxKind:
        older = next((b for b in _scan_secrets(control.tx, kind, "") if _uses_older_key(b.box, command.version)), None)
        if older is not None:
            raise Conflict(
                "meta.keyring_in_use", f"a {kind.name.lower()} is sealed with an older key yet", name=older.name
            )
    _store_keyrings(control, command.rings)
    return Receipt(index=at.index, stamp=at.stamp)


def _store_keyrings(control: Control, rings: tuple[SealedRing, ...]) -> None:
    check_blob(*(ring.box for ring in rings))
    nodes = {row[0] for row in control.tx.rows("SELECT node FROM nodes")}
    if {ring.node for ring in rings} != nodes or len(rings) != len(nodes):
        raise Conflict("meta.keyring_changed", "nodes came or went meanwhile")
    control.tx.run_many("UPDATE nodes SET sealed_keyring = ? WHERE node = ?", [(r.box, r.node) for r in rings])
    control.touched.add(Part.TOPOLOGY)


def named_keys(reader: Reader) -> tuple[NamedKeyRow, ...]:
    """Returns all named keys, sorted by name."""
    rows = reader.rows("SELECT name, standing, created, sealed_key FROM named_keys ORDER BY name")
    return tuple(
        NamedKeyRow(name=name, standing=Standing(standing), created=Stamp(created), sealed_key=box)
        for name, standing, created, box in rows
    )


def list_secrets(reader: Reader, query: ListBoxes) -> BoxesAnswer:
    limit = max(1, min(query.limit, BOXES_PAGE_MAX))
    page: list[SealedBox] = []
    for box in _scan_secrets(reader, query.kind, query.after):
        if len(page) == limit:
            return BoxesAnswer(boxes=tuple(page), more=True)
        page.append(box)
    return BoxesAnswer(boxes=tuple(page), more=False)


def _scan_secrets(reader: Reader, kind: BoxKind, after: str) -> Iterator[SealedBox]:
    if kind is BoxKind.REMOTE and not remotes.is_supported(reader):
        return iter(())
    if kind is BoxKind.RECORD and not records.is_supported(reader):
        return iter(())
    table, name, box = _TABLES[kind]
    where = "" if kind is BoxKind.AUTHORITY and not after else f" WHERE {name} > ? ORDER BY {name}"
    rows = reader.rows(f"SELECT {name}, {box} FROM {table}{where}", (after,) if where else ())
    return (SealedBox(kind=kind, name=row_name, box=sealed) for row_name, sealed in rows if sealed)


def _uses_older_key(box: bytes, version: int) -> bool:
    return len(box) >= OVERHEAD_BYTES and box_version(box) < version
