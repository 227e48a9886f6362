"""Stores the certificate authorities (CAs) that are trusted but do not sign certificates.

These exist during a CA rotation: the new CA that is staged to sign next, and the old CAs. The signing CA is stored in
the table `cluster` instead.

The private key of a staged CA is encrypted with the cluster keyring. Keyring rotation is refused while a CA is staged,
so that key never needs re-encrypting. The private keys of old CAs are not kept.
"""

import re
from typing import assert_never

from dwd.base.errors import Busy, Conflict, InvalidArgument, NotFound
from dwd.base.ids import NodeId, Stamp
from dwd.meta.core.control.commands import AuthorityCommand, DropAuthority, StageAuthority, SwitchAuthority
from dwd.meta.core.control.keyring_version import require_current_key
from dwd.meta.core.control.rows import AuthorityRow, AuthorityState
from dwd.meta.core.control.state import Control, Part, check_blob
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader, Tx, has_table

BESIDE_MAX = 6
"""The maximum number of CAs besides the signing one. A trust bundle (`dwd.net.pki.trust`) may hold two more."""
_NAME = re.compile(r"[0-9a-f]{16}")


def add_table(tx: Tx) -> None:
    """Creates the table of CAs in the control Raft group. Does nothing in other groups."""
    if has_table(tx, "cluster"):
        tx.run(
            "CREATE TABLE authorities (name TEXT PRIMARY KEY, certificate BLOB NOT NULL, sealed_key BLOB NOT NULL,"
            " state INTEGER NOT NULL, since INTEGER NOT NULL) STRICT, WITHOUT ROWID"
        )


def list_authorities(reader: Reader) -> tuple[AuthorityRow, ...]:
    """Returns the non-signing CAs, oldest first, or nothing if the group does not have the table yet."""
    if not has_table(reader, "authorities"):
        return ()
    stored = reader.rows("SELECT name, certificate, sealed_key, state, since FROM authorities ORDER BY since, name")
    return tuple(
        AuthorityRow(
            name=name, certificate=certificate, sealed_key=key, state=AuthorityState(state), since=Stamp(since)
        )
        for name, certificate, key, state, since in stored
    )


def find_staged(reader: Reader) -> AuthorityRow | None:
    return next((row for row in list_authorities(reader) if row.state is AuthorityState.NEW), None)


def apply(control: Control, command: AuthorityCommand, at: At) -> Receipt:
    """Applies a CA rotation command, or raises DwError before the first write."""
    match command:
        case StageAuthority():
            return _stage_authority(control, command, at)
        case SwitchAuthority():
            return _switch_signer(control, command, at)
        case DropAuthority():
            return _drop_authority(control, command, at)
        case _:
            assert_never(command)


def _stage_authority(control: Control, command: StageAuthority, at: At) -> Receipt:
    if _NAME.fullmatch(command.name) is None:
        raise InvalidArgument("meta.authority_name", "an authority's name has 16 hex digits")
    check_blob(command.certificate, command.sealed_key)
    existing = list_authorities(control.tx)
    if any(row.name == command.name for row in existing):
        return Receipt(index=at.index, stamp=at.stamp, existed=True)
    if find_staged(control.tx) is not None:
        raise Conflict("meta.authority_staged", "another new authority is there already")
    require_current_key(control, command.sealed_key)
    if len(existing) >= BESIDE_MAX:
        raise Busy("meta.authorities", f"there may be {BESIDE_MAX} authorities beside the one that signs")
    _insert_authority(control, command.name, command.certificate, command.sealed_key, AuthorityState.NEW, at)
    return Receipt(index=at.index, stamp=at.stamp)


def _switch_signer(control: Control, command: SwitchAuthority, at: At) -> Receipt:
    new = next((row for row in list_authorities(control.tx) if row.name == command.name), None)
    present = control.tx.row("SELECT authority_certificate FROM cluster")
    if new is None and any(row.name == command.old for row in list_authorities(control.tx)):
        return Receipt(index=at.index, stamp=at.stamp, existed=True)
    if new is None or present is None or new.state is not AuthorityState.NEW:
        raise NotFound("meta.no_such_authority", f"no new authority {command.name[:16]} is there")
    _require_no_new_nodes(control, command.nodes)
    control.tx.run(
        "UPDATE cluster SET authority_certificate = ?, sealed_authority_key = ?", (new.certificate, new.sealed_key)
    )
    control.tx.run("DELETE FROM authorities WHERE name = ?", (new.name,))
    _insert_authority(control, command.old, present[0], b"", AuthorityState.OLD, at)
    return Receipt(index=at.index, stamp=at.stamp)


def _drop_authority(control: Control, command: DropAuthority, at: At) -> Receipt:
    if all(row.name != command.name for row in list_authorities(control.tx)):
        return Receipt(index=at.index, stamp=at.stamp, existed=True)
    _require_no_new_nodes(control, command.nodes)
    control.tx.run("DELETE FROM authorities WHERE name = ?", (command.name,))
    control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp)


def _insert_authority(
    control: Control, name: str, certificate: bytes, key: bytes, state: AuthorityState, at: At
) -> None:
    control.tx.run("INSERT INTO authorities VALUES (?, ?, ?, ?, ?)", (name, certificate, key, state, at.stamp))
    control.touched.add(Part.TOPOLOGY)


def _require_no_new_nodes(control: Control, nodes: tuple[NodeId, ...]) -> None:
    """Raises Conflict if the cluster has a node that is not in `nodes`, the nodes that the caller has checked.

    Such a node joined after that check, and may not trust the CA yet.
    """
    members = {row[0] for row in control.tx.rows("SELECT node FROM nodes")}
    if not members <= set(nodes):
        raise Conflict("meta.authority_changed", "nodes came meanwhile")
