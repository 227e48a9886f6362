"""Applies the command `ChangeIam`, which edits IAM entities such as policies, groups and roles."""

from dwd.meta.core.control import users
from dwd.meta.core.control.commands import ChangeIam
from dwd.meta.core.control.iam import regions, table
from dwd.meta.core.control.iam.entities import Verb
from dwd.meta.core.control.replication import accounts, local_changes
from dwd.meta.core.control.state import Control
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At


def change_iam(control: Control, command: ChangeIam, at: At) -> Receipt:
    """Applies all edits atomically, or raises DwError and changes nothing."""
    with control.tx.tentatively():
        if command.user is not None:
            _ = users.create_user(control, command.user, at)
            local_changes.record_local_change(control, command.user, at)
        if command.key is not None:
            _ = users.create_access_key(control, command.key, at)
            local_changes.record_local_change(control, command.key, at)
        for edit in command.edits:
            table.apply_edit(control, edit)
            if accounts.is_replicated(control.tx):
                only = [attribute.name for attribute in edit.attributes] if edit.verb is Verb.UPDATE else None
                regions.replicate_entity(control, edit.kind, edit.name, at, only)
    return Receipt(index=at.index, stamp=at.stamp)
