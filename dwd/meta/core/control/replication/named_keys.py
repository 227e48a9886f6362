"""Replicates the names and states of named (KMS-style) encryption keys between regions.

Each region generates its own key material. A key's replicated state is a CRDT map (an account) with these entries:

    material:REGION   how that region got its key: "created", "replicated" or "vault"
    disabled          "yes"; this wins over a concurrent enabling
    disabled:REGION   "yes" if the key was disabled there before it was shared; enabling removes it

The state is stored as a user account with a name that no user can have. A region whose control Raft group is below
version 20 does not replicate named keys, but still forwards such accounts to other regions.

Invariants:
* If a region knows that another region keeps a key in Vault, it never generates material for that key. Local material
  would bypass Vault.
* Starting replication never enables or disables a key. Keys that two regions created before then may be unrelated, even
  if they have the same name.
"""

from dwd.base import gates
from dwd.meta.core.control.replication import accounts
from dwd.meta.core.control.replication.accounts import DISABLED
from dwd.meta.core.control.replication.commands import Account, AccountKind
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.tx import At, Reader, has_version
from dwd.net.keys.boxes import LOCAL_BOX_BYTES_MAX

VERSION = gates.SHARED_NAMED_KEYS
PREFIX = "named-key/"
_CREATED, _REPLICATED, _VAULT = "created", "replicated", "vault"
_DISABLED_IN = f"{DISABLED}:"


def is_replicated(reader: Reader) -> bool:
    return has_version(reader, VERSION) and accounts.is_replicated(reader)


def find_account(reader: Reader, name: str) -> Account:
    return accounts.find(reader, AccountKind.USER, PREFIX + name)


def is_replica(account: Account, region: int) -> bool:
    """Returns whether the region has the key only because another region created it."""
    return _REPLICATED in account.notes.values(_material_field(region))


def list_accounts(reader: Reader) -> list[Account]:
    """Returns the replicated state of every named key in any region. A key that was never shared has empty state."""
    if not is_replicated(reader):
        return []
    shared = reader.rows("SELECT name FROM accounts WHERE kind = ? AND name GLOB ?", (AccountKind.USER, PREFIX + "*"))
    names = {name.removeprefix(PREFIX) for (name,) in shared}
    names.update(name for (name,) in reader.rows("SELECT name FROM named_keys"))
    return [find_account(reader, name) for name in sorted(names)]


def list_pending(reader: Reader) -> list[Account]:
    """Returns the replicated state of each named key that `reconcile` has not processed in this region.

    Examples are the keys that were created before control group version 20.
    """
    return [account for account in list_accounts(reader) if not account.notes.values(_own_material_field(reader))]


def start_replication(control: Control, at: At) -> None:
    """Starts replicating the existing named keys. It is called when the cluster becomes a region of a federation."""
    for account in list_accounts(control.tx):
        reconcile(control, account.name.removeprefix(PREFIX), at)


def replicate_key_state(control: Control, name: str, standing: Standing, at: At) -> None:
    """Records in the account that the key was enabled or disabled in this region."""
    if is_replicated(control.tx):
        account = find_account(control.tx, name)
        changes: dict[str, str | None] = {DISABLED: "yes"}
        if standing == Standing.ENABLED:
            changes = dict.fromkeys((DISABLED, *_list_disabled_fields(account)))
        accounts.edit(control, account, changes, at)
        reconcile(control, name, at)


def reconcile(control: Control, name: str, at: At, *, new_box: bytes = b"", is_new: bool = False) -> None:
    """Synchronizes a named key's local row with its replicated state.

    If this region lacks the key, it is created from the encrypted key material in `new_box`. `is_new` means that the
    key was just created locally. In both cases the key starts disabled if any region has disabled it.
    """
    tx = control.tx
    if not is_replicated(tx):
        return
    account, origin = find_account(tx, name), _CREATED
    row = tx.row("SELECT standing, sealed_key FROM named_keys WHERE name = ?", (name,))
    if row is None:
        if not new_box or any(note.value == _VAULT for note in account.notes.kept):
            return
        tx.run("INSERT INTO named_keys VALUES (?, ?, ?, ?)", (name, Standing.ENABLED, at.stamp, new_box))
        row, origin = (Standing.ENABLED, new_box), _REPLICATED

    own_note, disabled_here = _own_material_field(tx), f"{_DISABLED_IN}{_read_own_region(tx)}"
    regional_notes = _list_disabled_fields(account)
    noted_origins = account.notes.values(own_note)
    changes: dict[str, str] = {}
    if not noted_origins:
        changes[own_note] = origin
        if row[0] != Standing.ENABLED or (regional_notes and (is_new or origin == _REPLICATED)):
            changes[disabled_here] = "yes"
    if len(row[1]) > LOCAL_BOX_BYTES_MAX and _VAULT not in noted_origins:
        changes[own_note] = _VAULT
    if changes:
        accounts.edit(control, account, changes, at)

    is_disabled = disabled_here in {*changes, *regional_notes} or account.notes.values(DISABLED)
    standing = Standing.DISABLED if is_disabled else Standing.ENABLED
    if standing != row[0] or origin == _REPLICATED:
        tx.run("UPDATE named_keys SET standing = ? WHERE name = ?", (standing, name))
        control.touched.add(Part.BUCKETS)


def _list_disabled_fields(account: Account) -> list[str]:
    return [note.name for note in account.notes.kept if note.name.startswith(_DISABLED_IN)]


def _read_own_region(reader: Reader) -> int:
    ((own,),) = reader.rows("SELECT own FROM account_sums")
    return int(own)


def _own_material_field(reader: Reader) -> str:
    return _material_field(_read_own_region(reader))


def _material_field(region: int) -> str:
    return f"material:{region}"
