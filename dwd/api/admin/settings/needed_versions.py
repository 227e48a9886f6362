"""Finds the active version that a stored setting needs. Changes, restores and rollback checks all ask here."""

from collections.abc import Mapping

from dwd.api.admin.kinds.declaration import RollbackCheck, StoredState
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.releases import THIS_SERIES
from dwd.base.settings.keys import split_key
from dwd.meta.core.command_versions import version_needed_error


def find_needed_version(key: str, text: str) -> int:
    """Returns the lowest active version at which `text` may be stored under `key`, or 0 for an undeclared setting."""
    setting = CATALOGUE.get(split_key(key)[0])
    return setting.needed_version(text) if setting else 0


def require_supported(edits: Mapping[str, str], active_version: int) -> None:
    """Raises Conflict meta.version_needed if a node that may still run in this cluster would ignore an edit."""
    for key, text in edits.items():
        if active_version < (needed := find_needed_version(key, text)):
            raise version_needed_error(split_key(key)[0], needed)


async def _list_new_settings(state: StoredState) -> list[str]:
    rows = state.meta.view.topology().settings
    return sorted({split_key(row.name)[0] for row in rows if find_needed_version(row.name, row.value)})


NEW_SETTINGS = RollbackCheck(
    version=THIS_SERIES.version,
    when="a value for a newer setting",
    find=_list_new_settings,
    message=f"release {THIS_SERIES.follows} would ignore the settings {{}}",
    hint="remove their values with `dwctl settings unset`, also for single nodes, buckets and regions",
)
