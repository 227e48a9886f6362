"""Stores the operators who may call the admin service.

The table exists from version 4 of the control Raft group. Before that, every operator certificate from the cluster's CA
has the admin role.

`dwd init` creates the first operator's certificate before the cluster exists. When the daemon creates the cluster, it
stores that certificate's key digest and expiry in FOUNDER_SETTING. The upgrade to version 4 turns this setting into a
row of the operator table. Older clusters lack the setting, so they do not know the first operator's key. They accept
any certificate with that operator's name, until the operator renews its certificate and so records the key.

Invariant: once an enabled admin with an unexpired certificate exists, no command removes the last such admin.
"""

from typing import assert_never

from dwd.base import gates
from dwd.base.errors import AlreadyExists, Busy, Conflict, InvalidArgument, NotFound, PermissionDenied, SafetyRefused
from dwd.base.ids import Stamp, stamp_ms
from dwd.meta.core.control.commands import AddOperator, OperatorCommand, RenewOperator, RevokeOperator
from dwd.meta.core.control.queries import OperatorsAnswer
from dwd.meta.core.control.rows import OperatorRow, Role, Standing
from dwd.meta.core.control.state import Control, Part, check_name, check_text
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader, Tx, has_version, is_control

VERSION = gates.OPERATORS
"""The first version of the control group that has operators."""
OPERATORS_MAX = 1_000
KEY_BYTES = 32
FOUNDER = "operator"
"""The name on the certificate that `dwd init` makes."""
FOUNDER_SETTING = "founding_operator"
"""The name of the setting that identifies the first operator until the operator table exists.

Its value is `KEY EXPIRES`: the hex SHA-256 of the public key, and the expiry in Unix milliseconds.
"""
_TABLE = """
CREATE TABLE operators (
    name TEXT PRIMARY KEY,
    role INTEGER NOT NULL,             -- dwd.meta.core.control.rows.Role
    key BLOB NOT NULL,                 -- SHA-256 of its public key; empty: not known yet
    expires_unix_ms INTEGER NOT NULL,  -- of its newest certificate; 0: not known yet
    standing INTEGER NOT NULL,
    created INTEGER NOT NULL,
    changed INTEGER NOT NULL,
    added_by TEXT NOT NULL
) STRICT, WITHOUT ROWID
"""
_COLUMNS = "name, role, key, expires_unix_ms, standing, created, changed, added_by"


def upgrade(tx: Tx) -> None:
    """Creates the operator table in the control group, and inserts the first operator."""
    if not is_control(tx):
        return
    tx.run(_TABLE)
    founded = tx.row("SELECT created FROM cluster")
    if founded is None:
        return
    setting = tx.row("SELECT value FROM settings WHERE name = ?", (FOUNDER_SETTING,))
    key, expires = parse_founder("" if setting is None else setting[0])
    row = (FOUNDER, Role.ADMIN, key, expires, Standing.ENABLED, founded[0], founded[0], "dwd init")
    tx.run(f"INSERT INTO operators ({_COLUMNS}) VALUES (?, ?, ?, ?, ?, ?, ?, ?)", row)
    tx.run("DELETE FROM settings WHERE name = ?", (FOUNDER_SETTING,))


def parse_founder(value: str) -> tuple[bytes, int]:
    """Parses FOUNDER_SETTING into a key digest and an expiry. Returns empty values if it is malformed."""
    key, _, expires = value.partition(" ")
    try:
        return bytes.fromhex(key), max(0, int(expires))
    except ValueError:
        return b"", 0


def format_founder_setting(key: bytes, expires_unix_ms: int) -> str:
    """Formats the value of FOUNDER_SETTING."""
    return f"{key.hex()} {expires_unix_ms}"


def apply(control: Control, command: OperatorCommand, at: At) -> Receipt:
    """Applies an operator command, or raises DwError before the first write."""
    match command:
        case AddOperator():
            receipt = add_operator(control, command, at)
        case RenewOperator():
            receipt = renew_operator(control, command, at)
        case RevokeOperator():
            receipt = revoke_operator(control, command, at)
        case _:
            assert_never(command)
    control.touched.add(Part.OPERATORS)
    return receipt


def is_supported(reader: Reader) -> bool:
    """Returns whether the control group's version supports operators."""
    return has_version(reader, VERSION)


def add_operator(control: Control, command: AddOperator, at: At) -> Receipt:
    check_name(command.name, "an operator's name")
    check_text(command.added_by)
    if len(command.key) != KEY_BYTES:
        raise InvalidArgument("meta.operator_key", f"an operator's key is named by {KEY_BYTES} bytes")
    old = _find(control.tx, command.name)
    is_renewal = old is not None and _is_enabled(old) and (old.key, old.role) == (command.key, command.role)
    if old is not None and not is_renewal:
        _check_name_reuse(control, old, command, at)
    if old is None:
        _prune_if_full(control, at)
    created = at.stamp if old is None or not _is_enabled(old) else old.created
    control.tx.run(
        f"INSERT OR REPLACE INTO operators ({_COLUMNS}) VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
        (
            command.name,
            command.role,
            command.key,
            command.expires_unix_ms,
            Standing.ENABLED,
            created,
            at.stamp,
            command.added_by,
        ),
    )
    return Receipt(index=at.index, stamp=at.stamp, existed=is_renewal)


def _check_name_reuse(control: Control, old: OperatorRow, command: AddOperator, at: At) -> None:
    if _is_enabled(old) and not command.replace:
        raise AlreadyExists(
            "meta.operator_exists",
            f"there is an operator {old.name} already",
            hint=f"choose another name, or revoke it first: `dwctl operator revoke {old.name}`",
        )
    if not _is_enabled(old) and old.key == command.key:
        raise Conflict(
            "meta.operator_key_revoked",
            f"operator {old.name} was revoked with this very key",
            hint="make a new key: give another --out directory",
        )
    if _is_enabled(old) and command.role is not Role.ADMIN:
        _require_another_admin(control, old, at)


def renew_operator(control: Control, command: RenewOperator, at: At) -> Receipt:
    old = _require_operator(control, command.name)
    if not _is_enabled(old):
        raise PermissionDenied("meta.operator_revoked", f"operator {old.name} was revoked")
    if old.key and old.key != command.key:
        raise PermissionDenied("meta.operator_key", f"operator {old.name} goes by another key now")
    control.tx.run(
        "UPDATE operators SET key = ?, expires_unix_ms = ?, changed = ? WHERE name = ?",
        (command.key, command.expires_unix_ms, at.stamp, command.name),
    )
    return Receipt(index=at.index, stamp=at.stamp, existed=True)


def revoke_operator(control: Control, command: RevokeOperator, at: At) -> Receipt:
    old = _require_operator(control, command.name)
    if _is_enabled(old):
        _require_another_admin(control, old, at)
        control.tx.run(
            "UPDATE operators SET standing = ?, changed = ? WHERE name = ?",
            (Standing.DISABLED, at.stamp, command.name),
        )
    return Receipt(index=at.index, stamp=at.stamp, existed=not _is_enabled(old))


def list_operators(reader: Reader) -> OperatorsAnswer:
    """Returns all operators, sorted by name. Before VERSION, the answer is empty and `known` is False."""
    if not is_supported(reader):
        return OperatorsAnswer(operators=(), known=False)
    rows = reader.rows(f"SELECT {_COLUMNS} FROM operators ORDER BY name")
    return OperatorsAnswer(operators=tuple(_decode_operator(*row) for row in rows), known=True)


def _require_another_admin(control: Control, old: OperatorRow, at: At) -> None:
    """Raises SafetyRefused if `old` is an admin, and no other admin is enabled with an unexpired certificate."""
    if old.role is not Role.ADMIN:
        return
    others = control.tx.row(
        "SELECT count(*) FROM operators WHERE role = ? AND standing = ? AND name != ?"
        " AND (expires_unix_ms = 0 OR expires_unix_ms > ?)",
        (Role.ADMIN, Standing.ENABLED, old.name, stamp_ms(at.stamp)),
    )
    if others is None or not others[0]:
        raise SafetyRefused(
            "meta.last_admin",
            f"operator {old.name} is the last admin",
            hint="add another admin first: `dwctl operator add NAME --role admin --out DIR`",
        )


def _prune_if_full(control: Control, at: At) -> None:
    """If the table is full, deletes the operators that are both revoked and expired. Raises Busy if there are none."""
    count = control.tx.row("SELECT count(*) FROM operators") or (0,)
    if count[0] < OPERATORS_MAX:
        return
    parameters = (Standing.DISABLED, stamp_ms(at.stamp))
    where = "WHERE standing = ? AND expires_unix_ms < ?"
    prunable = control.tx.row(f"SELECT count(*) FROM operators {where}", parameters) or (0,)
    if not prunable[0]:
        raise Busy("meta.operators", f"there may be {OPERATORS_MAX} operators")
    control.tx.run(f"DELETE FROM operators {where}", parameters)


def _require_operator(control: Control, name: str) -> OperatorRow:
    operator = _find(control.tx, name)
    if operator is None:
        raise NotFound("meta.no_such_operator", f"there is no operator {name}", hint="`dwctl operator list` shows them")
    return operator


def _find(reader: Reader, name: str) -> OperatorRow | None:
    row = reader.row(f"SELECT {_COLUMNS} FROM operators WHERE name = ?", (name,))
    return None if row is None else _decode_operator(*row)


def _is_enabled(row: OperatorRow) -> bool:
    return row.standing is Standing.ENABLED


def _decode_operator(
    name: str, role: int, key: bytes, expires: int, standing: int, created: int, changed: int, added_by: str
) -> OperatorRow:
    return OperatorRow(
        name=name,
        role=Role(role),
        key=key,
        expires_unix_ms=expires,
        standing=Standing(standing),
        created=Stamp(created),
        changed=Stamp(changed),
        added_by=added_by,
    )
