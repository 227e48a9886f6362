"""A snapshot of the cluster settings at one version, together with their change history."""

from collections.abc import Iterator, Mapping
from itertools import groupby

from dwd.api.admin.context import AdminContext
from dwd.base.frozen import frozen
from dwd.base.settings.declaration import AnySetting
from dwd.base.settings.keys import Scope
from dwd.base.settings.proposal import Texts
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.rows import SettingRow
from dwd.meta.core.control.settings.commands import GetSettingsHistory, SettingChangeRow


@frozen
class Snapshot:
    """The settings at one version. `rows` are indexed by key, and `changes` are ordered newest first."""

    version: int
    rows: Mapping[str, SettingRow]
    changes: tuple[SettingChangeRow, ...]

    @property
    def oldest_version(self) -> int:
        """The oldest version that can be reconstructed from the history."""
        return self.changes[-1].version - 1 if self.changes else self.version

    def texts(self) -> dict[str, str]:
        """Returns the stored text of each setting, by key."""
        return {key: row.value for key, row in self.rows.items()}

    def list_changes_after(self, version: int) -> tuple[SettingChangeRow, ...]:
        """Returns the changes made since a version."""
        return tuple(row for row in self.changes if row.version > version)

    def versions(self) -> Iterator[tuple[SettingChangeRow, ...]]:
        """Yields the changes grouped by version, newest first."""
        return (tuple(rows) for _, rows in groupby(self.changes, key=lambda row: row.version))

    def find_last_change(self, setting: AnySetting, scope: Scope) -> SettingChangeRow | None:
        """Returns the last change that altered the setting's effective value in this scope.

        That change may have removed an explicit value. It may also have changed the cluster's customer tier, which
        determines the defaults of other settings.
        """
        texts = self.texts()
        present = setting.resolve(Texts(texts), scope)
        for rows in self.versions():
            texts.update((row.key, row.before) for row in rows)
            if setting.resolve(Texts(texts), scope) != present:
                return rows[0]
        return None


async def read_snapshot(context: AdminContext) -> Snapshot:
    """Reads a snapshot that reflects every acknowledged change, and refreshes this node's view of the settings.

    The version is read before the values, so the values are never older than the version. If a change happens between
    the two reads, a later compare-and-set on that version fails, as it should.
    """
    history = await context.meta.read(GetSettingsHistory(), deadline=context.deadline())
    topology = await context.meta.read(GetTopology(), deadline=context.deadline())
    await context.meta.refresh_view(deadline=context.deadline())
    return Snapshot(version=history.version, rows={row.name: row for row in topology.settings}, changes=history.changes)
