"""Stores the quotas of buckets and users in the control Raft group, from its version 8 on.

The table `quotas` has the key (holder, name), and holds the limits on bytes and objects. `holder` says whether `name`
is a bucket or a user. A quota is deleted with its bucket or user.

This table has only the quotas for this region. A quota across all regions is stored with the replicated state of its
bucket or user (`dwd.meta.core.control.replication.accounts`).
"""

from dwd.base import gates
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.meta.core.control.commands import NO_QUOTA, Holder, Quota, SetQuota
from dwd.meta.core.control.replication import accounts
from dwd.meta.core.control.replication.commands import Account, AccountKind
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import INTEGER_MAX, At, Reader, Tx, has_version, is_control

VERSION = gates.QUOTAS
"""The first version of the control group that has quotas."""
_TABLES = {Holder.BUCKET: "buckets", Holder.USER: "users"}


def upgrade(tx: Tx) -> None:
    """Creates the quota table in the control group. Does nothing in other groups."""
    if is_control(tx):
        tx.run(
            "CREATE TABLE quotas (holder INTEGER NOT NULL, name TEXT NOT NULL, bytes INTEGER NOT NULL,"
            " objects INTEGER NOT NULL, PRIMARY KEY (holder, name)) STRICT, WITHOUT ROWID"
        )


def is_supported(reader: Reader) -> bool:
    return has_version(reader, VERSION)


def set_quota(control: Control, command: SetQuota, at: At) -> Receipt:
    new_quota = command.quota
    if not (0 <= new_quota.bytes <= INTEGER_MAX and 0 <= new_quota.objects <= INTEGER_MAX):
        raise InvalidArgument("meta.quota", "a quota is no negative number, nor a larger one than 2^63 - 1")
    holder_row = control.tx.row(f"SELECT 1 FROM {_TABLES[command.holder]} WHERE name = ?", (command.name,))
    if holder_row is None:
        code = "objects.no_such_bucket" if command.holder is Holder.BUCKET else "meta.no_such_user"
        raise NotFound(code, f"there is no {command.holder.name.lower()} {command.name}")
    before = (read_federation_quota if command.all_regions else read_quota)(control.tx, command.holder, command.name)
    if command.replaces not in {None, before}:
        raise Conflict("meta.quota_changed", "the quota was changed meanwhile")
    if command.all_regions:
        return _set_federation_quota(control, command, at)
    if new_quota == NO_QUOTA:
        delete_quota(control, command.holder, command.name)
    else:
        values = (command.holder, command.name, new_quota.bytes, new_quota.objects)
        control.tx.run("INSERT OR REPLACE INTO quotas VALUES (?, ?, ?, ?)", values)
    control.touched.add(Part.QUOTAS)
    return Receipt(index=at.index, stamp=at.stamp, existed=before != NO_QUOTA)


def read_quota(reader: Reader, holder: Holder, name: str) -> Quota:
    """Returns the holder's quota in this region, or NO_QUOTA."""
    if not is_supported(reader):
        return NO_QUOTA
    row = reader.row("SELECT bytes, objects FROM quotas WHERE holder = ? AND name = ?", (holder, name))
    return NO_QUOTA if row is None else Quota(bytes=row[0], objects=row[1])


def delete_quota(control: Control, holder: Holder, name: str) -> None:
    """Deletes the holder's quota in this region."""
    if is_supported(control.tx):
        control.tx.run("DELETE FROM quotas WHERE holder = ? AND name = ?", (holder, name))


def read_federation_quota(reader: Reader, holder: Holder, name: str) -> Quota:
    """Returns the quota that applies across all regions, or NO_QUOTA. The later of two concurrent changes wins."""
    values = _find_account(reader, holder, name).notes.values(accounts.QUOTA) if accounts.is_replicated(reader) else ()
    if not values:
        return NO_QUOTA
    size, objects = (min(int(number), INTEGER_MAX) for number in values[-1].split())
    return Quota(bytes=size, objects=objects)


def _set_federation_quota(control: Control, command: SetQuota, at: At) -> Receipt:
    if not accounts.is_replicated(control.tx):
        raise InvalidArgument(
            "geo.no_federation", "this cluster shares no accounts with other regions", hint="leave out --all-regions"
        )
    account, new_quota = _find_account(control.tx, command.holder, command.name), command.quota
    value = None if new_quota == NO_QUOTA else f"{new_quota.bytes} {new_quota.objects}"
    accounts.edit(control, account, {accounts.QUOTA: value}, at)
    return Receipt(index=at.index, stamp=at.stamp, existed=bool(account.notes.values(accounts.QUOTA)))


def _find_account(reader: Reader, holder: Holder, name: str) -> Account:
    if holder is Holder.USER:
        return accounts.find(reader, AccountKind.USER, name)
    return accounts.find(reader, AccountKind.BUCKET, name, accounts.identity_of(reader, name))
