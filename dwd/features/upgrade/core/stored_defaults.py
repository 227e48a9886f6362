"""Finds the settings whose value nobody chose: releases 1.3 to 1.5 stored their former defaults when they finalized.

Finalizing removes these values, so that an upgraded store behaves like a new one. None of them restricts access.
"""

from dwd.base.frozen import frozen
from dwd.base.settings.declaration import Stored
from dwd.features.upgrade.core.values import FINALIZE
from dwd.meta.core.control.settings.commands import SettingsHistory

FORMER_DEFAULTS = {"blocks.one_node_writes": "off", "sql.postgres_dialect": "duckdb", "trash.period": "off"}
"""The text that was stored for each setting."""


@frozen
class StoredDefaults:
    """The names of the settings that have their former default, except those that an operator is known to have set."""

    by_finalization: tuple[str, ...]
    of_unknown_origin: tuple[str, ...]
    """The history no longer says who set these, so they are kept."""


def find_stored_defaults(stored: Stored, history: SettingsHistory) -> StoredDefaults:
    last_author = {change.key: change.by for change in reversed(history.changes)}
    names = [name for name, text in FORMER_DEFAULTS.items() if stored.setting(name) == text]
    return StoredDefaults(
        by_finalization=tuple(name for name in names if last_author.get(name) == FINALIZE),
        of_unknown_origin=tuple(name for name in names if name not in last_author),
    )
