"""Detects settings that were edited directly, bypassing the change history.

The baseline is an authenticated snapshot of the settings. Applying the later history to it must give the current
settings.
"""

from collections.abc import Callable, Iterable, Mapping

from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.meta.core.control.rows import SettingRow
from dwd.meta.core.control.settings.commands import SettingsHistory


@frozen
class Value:
    text: str
    changed: Stamp


@frozen
class Baseline:
    """The expected value of each setting at one version of the settings history."""

    version: int
    values: Mapping[str, Value]

    def texts(self) -> dict[str, str]:
        return {key: value.text for key, value in self.values.items()}


def make_baseline(rows: Iterable[SettingRow], version: int) -> Baseline:
    return Baseline(version=version, values={row.name: Value(text=row.value, changed=row.changed) for row in rows})


def advance_baseline(
    baseline: Baseline, history: SettingsHistory, is_orphan: Callable[[str, Stamp], bool]
) -> Baseline | None:
    """Replays the later changes of the history on the baseline. Returns None if the history is incomplete.

    Deleting a node or bucket removes its own settings without a history entry. `is_orphan` identifies such settings,
    and they are left out of the result.
    """
    later = [row for row in reversed(history.changes) if row.version > baseline.version]
    if len({row.version for row in later}) != history.version - baseline.version:
        return None
    values = {**baseline.values, **{row.key: Value(text=row.after, changed=row.changed) for row in later}}
    live = {key: value for key, value in values.items() if value.text and not is_orphan(key, value.changed)}
    return Baseline(version=history.version, values=live)


def find_changed_keys(expected: Mapping[str, str], stored: Mapping[str, str]) -> list[str]:
    """Returns the keys that were added, changed or removed."""
    return sorted(key for key in expected.keys() | stored.keys() if expected.get(key) != stored.get(key))
