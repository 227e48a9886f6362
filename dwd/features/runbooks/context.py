"""Defines the dependencies of runbooks on a node."""

from dataclasses import fields

from dwd.base.frozen import frozen
from dwd.features.backup.context import DrContext
from dwd.features.runbooks.core.admin_port import AdminPort


@frozen
class RunbookContext(DrContext):
    admin: AdminPort

    @classmethod
    def from_dr_context(cls, dr: DrContext, admin: AdminPort) -> RunbookContext:
        return cls(admin=admin, **{field.name: getattr(dr, field.name) for field in fields(DrContext)})
