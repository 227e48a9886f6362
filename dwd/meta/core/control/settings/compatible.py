"""Builds the commands for a settings change, in a form that the control Raft group's current version accepts.

During an upgrade, that version may be too old to keep a history of settings.
"""

from __future__ import annotations

from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.settings.commands import ChangeSettings
from dwd.meta.core.control.settings.table import VERSION


def build_setting_commands(change: ChangeSettings, active_version: int) -> tuple[ChangeSettings | SetSetting, ...]:
    """Returns the commands that apply a settings change.

    A control group that is too old for ChangeSettings gets one SetSetting for each edit.
    """
    if active_version >= VERSION:
        return (change,)
    return tuple(SetSetting(name=edit.key, value=edit.value) for edit in change.edits)
