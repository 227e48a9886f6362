"""The command that changes settings, and the question about their history."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.meta.core.query import Query


@frozen
class SettingEdit:
    """The text that a key is to have; an empty one removes the key."""

    key: str
    value: str


@frozen
class ChangeSettings:
    """Makes all edits or none, and keeps them as the next version. Receipt.count: the version afterwards.
    Refused: Conflict meta.settings_changed; NotFound (a node or bucket); InvalidArgument; Busy.
    """

    edits: tuple[SettingEdit, ...]
    by: str
    reason: str = ""
    expected: int | None = None
    """The version that the settings must have now. None: whichever they have."""


@frozen
class SettingChangeRow:
    """What one version did to one key. An empty text means that the key was not set."""

    version: int
    key: str
    before: str
    after: str
    changed: Stamp
    by: str
    reason: str


@frozen
class SettingsHistory:
    """The newest version, 0 before the first change; and the changes that are kept, the newest first."""

    version: int
    changes: tuple[SettingChangeRow, ...] = ()


@frozen
class GetSettingsHistory(Query[SettingsHistory]):
    version_only: bool = False
