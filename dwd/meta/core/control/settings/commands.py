"""The command that changes settings, and the query for their history."""

from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.meta.core.query import Query


@frozen
class SettingEdit:
    """A new value for the setting named `key`. An empty value removes the setting."""

    key: str
    value: str


@frozen
class ChangeSettings:
    """Applies the edits atomically, as the next settings version. Receipt.count is the resulting version.

    Fails with Conflict meta.settings_changed, NotFound (for a node or bucket), InvalidArgument or Busy.
    """

    edits: tuple[SettingEdit, ...]
    by: str
    reason: str = ""
    expected: int | None = None
    """The version that the settings must have now. None skips the check."""


@frozen
class SettingChangeRow:
    """The change of one setting in one settings version. An empty `before` or `after` means that it was not set."""

    version: int
    key: str
    before: str
    after: str
    changed: Stamp
    by: str
    reason: str


@frozen
class SettingsHistory:
    """The current version (0 before the first change) and the retained changes, newest first."""

    version: int
    changes: tuple[SettingChangeRow, ...] = ()


@frozen
class GetSettingsHistory(Query[SettingsHistory]):
    version_only: bool = False
