"""Reads everything that the control group stores about one user, and the names of all users."""

from dwd.base.frozen import frozen
from dwd.meta.core.control import quotas, read
from dwd.meta.core.control.commands import Holder, Quota
from dwd.meta.core.control.iam.entities import Attributes, Entity
from dwd.meta.core.control.iam.table import read_attributes
from dwd.meta.core.control.rows import AccessKeyRow, UserRow
from dwd.meta.core.tx import Reader


@frozen
class UserState:
    user: UserRow
    attributes: Attributes
    quota: Quota
    keys: tuple[tuple[AccessKeyRow, Attributes], ...]


def read_user_state(reader: Reader, name: str) -> UserState | None:
    if (user := read.user(reader, name)) is None:
        return None
    keys = read.access_keys(reader, name).keys
    return UserState(
        user=user,
        attributes=read_attributes(reader, Entity.USER, name),
        quota=quotas.read_quota(reader, Holder.USER, name),
        keys=tuple((key, read_attributes(reader, Entity.KEY, key.access_key)) for key in keys),
    )


def list_user_names(reader: Reader, after: str) -> list[str]:
    """Returns a page of names in sorted order."""
    rows = reader.rows("SELECT name FROM users WHERE name > ? ORDER BY name LIMIT ?", (after, read.PAGE_MAX))
    return [name for (name,) in rows]
