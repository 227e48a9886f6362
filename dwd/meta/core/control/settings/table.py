"""Stores cluster settings and the history of their changes in the control Raft group.

The history exists from the group's schema version 15 on. Each change creates a new settings version. The table
`setting_changes` has one row for each setting that a version changed.

Invariants: settings versions count up by one. Trimming the history drops whole versions, oldest first, and never the
newest version.
"""

from dwd.base import gates
from dwd.base.errors import Busy, Conflict, InvalidArgument, NotFound
from dwd.base.formats.classification import RECORDS_VERSION
from dwd.base.ids import Stamp, hex_id
from dwd.base.settings.frameworks import parse_framework_key
from dwd.base.settings.keys import Scope, split_key
from dwd.meta.core.control.settings.commands import (
    ChangeSettings,
    GetSettingsHistory,
    SettingChangeRow,
    SettingsHistory,
)
from dwd.meta.core.control.state import Control, Part, check_name, check_text
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader, Tx, has_table, has_version

VERSION = gates.SETTINGS_HISTORY
SETTINGS_MAX = 10_000
CHANGES_KEPT = 1_000
"""The number of history rows retained. This many rows fit in one response, even with the longest values."""
EDITS_MAX = CHANGES_KEPT // 2
_TABLE = """
CREATE TABLE setting_changes (
    version INTEGER NOT NULL,
    key TEXT NOT NULL,                 -- a name in the table settings
    before TEXT NOT NULL,              -- empty: not set
    after TEXT NOT NULL,
    changed INTEGER NOT NULL,
    by TEXT NOT NULL,
    reason TEXT NOT NULL,
    PRIMARY KEY (version, key)
) STRICT, WITHOUT ROWID
"""


def upgrade(tx: Tx) -> None:
    """Creates the settings history table in the control group. Does nothing in other groups."""
    if has_table(tx, "settings"):
        tx.run(_TABLE)


def change_settings(control: Control, command: ChangeSettings, at: At) -> Receipt:
    """Validates and applies the edits. Edits that change nothing create no version.

    Any DwError is raised before the first write.
    """
    tx, wanted = control.tx, {edit.key: edit.value for edit in command.edits}
    check_text(command.by, command.reason, *wanted.values())
    if len(wanted) > EDITS_MAX:
        raise InvalidArgument("meta.settings_edits", f"one change has at most {EDITS_MAX} values", hint="make several")
    version = _read_newest_version(tx)
    if command.expected not in {None, version}:
        raise Conflict("meta.settings_changed", f"the settings stand at version {version}", version=version)
    for key, value in wanted.items():
        check_name(key, "a setting's name")
        if value and not _outlives_its_bucket(tx, key):
            _require_scope_exists(tx, split_key(key)[1])
    require_room(tx, sum(bool(after) - bool(read_setting(tx, key)) for key, after in wanted.items()))
    return Receipt(index=at.index, stamp=at.stamp, count=write_version(control, command, at))


def write_version(control: Control, command: ChangeSettings, at: At) -> int:
    """Applies the edits without validation, and returns the resulting settings version."""
    tx, wanted, version = control.tx, {edit.key: edit.value for edit in command.edits}, _read_newest_version(control.tx)
    changes = [(key, before, after) for key, after in wanted.items() if (before := read_setting(tx, key)) != after]
    if not changes:
        return version
    for key, before, after in changes:
        store_text(control, key, after, at)
        row = (version + 1, key, before, after, at.stamp, command.by, command.reason)
        tx.run("INSERT INTO setting_changes VALUES (?, ?, ?, ?, ?, ?, ?)", row)
    tx.run(
        "DELETE FROM setting_changes WHERE version <="
        " (SELECT version FROM setting_changes ORDER BY version DESC LIMIT 1 OFFSET ?)",
        (CHANGES_KEPT,),
    )
    return version + 1


def history(reader: Reader, query: GetSettingsHistory) -> SettingsHistory:
    """Returns the current settings version and, unless `version_only` is set, the retained changes, newest first."""
    if not has_version(reader, VERSION):
        return SettingsHistory(version=0)
    rows = () if query.version_only else reader.rows("SELECT * FROM setting_changes ORDER BY version DESC, key")
    changes = tuple(
        SettingChangeRow(
            version=version, key=key, before=before, after=after, changed=Stamp(changed), by=by, reason=reason
        )
        for version, key, before, after, changed, by, reason in rows
    )
    return SettingsHistory(version=_read_newest_version(reader), changes=changes)


def delete_overrides(control: Control, scope: Scope) -> None:
    """Removes the setting overrides of a deleted node or bucket.

    A bucket's compliance framework settings are kept, so a new bucket with the same name inherits them.
    """
    if not has_version(control.tx, VERSION):
        return
    suffix = scope.suffix(scope.level)
    own = list(control.tx.rows("SELECT name FROM settings WHERE substr(name, ?) = ?", (-len(suffix), suffix)))
    if names := [row for row in own if not _outlives_its_bucket(control.tx, row[0])]:
        control.tx.run_many("DELETE FROM settings WHERE name = ?", names)
        control.touched.add(Part.TOPOLOGY)


def read_setting(reader: Reader, key: str) -> str:
    """Returns a setting's stored value, or an empty string if it is not set."""
    row = reader.row("SELECT value FROM settings WHERE name = ?", (key,))
    return "" if row is None else str(row[0])


def store_text(control: Control, key: str, text: str, at: At) -> None:
    """Stores a setting's value. An empty value removes the setting."""
    if text:
        control.tx.run("INSERT OR REPLACE INTO settings VALUES (?, ?, ?)", (key, text, at.stamp))
    else:
        control.tx.run("DELETE FROM settings WHERE name = ?", (key,))
    control.touched.add(Part.TOPOLOGY)


def require_room(reader: Reader, more: int) -> None:
    """Raises Busy if adding `more` settings would exceed SETTINGS_MAX."""
    if more > 0 and (reader.row("SELECT count(*) FROM settings") or (0,))[0] + more > SETTINGS_MAX:
        raise Busy("meta.settings", f"there may be {SETTINGS_MAX} settings")


def _read_newest_version(reader: Reader) -> int:
    return int((reader.row("SELECT coalesce(max(version), 0) FROM setting_changes") or (0,))[0])


def _outlives_its_bucket(reader: Reader, key: str) -> bool:
    scope = parse_framework_key(key)
    return scope is not None and bool(scope.bucket) and has_version(reader, RECORDS_VERSION)


def _require_scope_exists(reader: Reader, scope: Scope) -> None:
    if scope.node is not None and reader.row("SELECT 1 FROM nodes WHERE node = ?", (scope.node,)) is None:
        raise NotFound("meta.no_such_node", f"node {hex_id(scope.node)} is not of this cluster")
    if scope.bucket and reader.row("SELECT 1 FROM buckets WHERE name = ?", (scope.bucket,)) is None:
        raise NotFound("objects.no_such_bucket", f"there is no bucket {scope.bucket}")
