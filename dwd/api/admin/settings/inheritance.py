"""Passes a region's settings to an empty cluster that joins it. Afterwards each region changes its own."""

from collections.abc import Callable, Iterable

import structlog

from dwd.api.admin.context import AdminContext, NodeSetting
from dwd.api.admin.s3_certificates import CERTIFICATE_ID
from dwd.api.admin.settings.changes import change
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.settings.commands import ChangeSettings, GetSettingsHistory, SettingEdit
from dwd.meta.view import ControlView
from dwd.objects.iam.stand_in import FIRST_SETTINGS
from dwd.objects.settings import MINIO_COMPATIBLE

_PRESET = frozenset({MINIO_COMPATIBLE.name, *FIRST_SETTINGS})
"""The settings that an installation may store. They are offered even if they are unset."""

_log = structlog.get_logger("dwd.regions")


def list_inherited_settings(
    view: ControlView, list_own: Callable[[], Iterable[NodeSetting]]
) -> tuple[SettingEdit, ...]:
    """Returns the cluster's values that suit another cluster, and this node's own that clients notice."""
    own = {row.name: row.cluster_text for row in list_own() if row.is_noticed and row.is_own}
    texts = {name: view.topology().setting(name) or own.get(name, "") for name in CATALOGUE if CATALOGUE[name].portable}
    texts |= {name: own[name] for name in FIRST_SETTINGS if name in own}  # nobody may have chosen the cluster's
    return tuple(SettingEdit(key=name, value=text) for name, text in texts.items() if text or name in _PRESET)


async def inherit_settings(context: AdminContext, offered: Iterable[SettingEdit], *, by: str) -> None:
    """Stores the offered values, except where an operator has chosen one here. Raises Unavailable.

    A value that this cluster refuses, such as a profile that needs more nodes, is left for the readiness check to name.
    """
    topology, deadline = context.meta.view.topology(), context.deadline()
    history = await context.meta.read(GetSettingsHistory(), deadline=deadline)
    unchosen = {MINIO_COMPATIBLE.name, *(_PRESET - {row.key for row in history.changes})}
    edits = [
        edit
        for edit in offered
        if edit.key in CATALOGUE and CATALOGUE[edit.key].since <= context.meta.version(CONTROL_GROUP)
        if edit.key in unchosen or not topology.setting(edit.key)
    ]
    if certificate := tuple(edit for edit in edits if edit.key == CERTIFICATE_ID):
        # The check of this setting would miss the certificate, which arrives with the users and keys.
        await context.meta.control(ChangeSettings(edits=certificate, by=by, reason=""), deadline=deadline)
    refused = await _change_each(context, [edit for edit in edits if edit not in certificate], by)
    for edit, reason in (await _change_each(context, refused, by)).items():  # a value may depend on a later one
        _log.warning(
            "a setting of the inviting region does not suit this cluster",
            setting=edit.key,
            error=reason,
            hint="set it with `dwctl settings set`",
        )


async def _change_each(context: AdminContext, edits: Iterable[SettingEdit], by: str) -> dict[SettingEdit, str]:
    """Returns the edits that were refused, with the reasons."""
    refused = {}
    for edit in edits:
        try:
            await change(context, [edit], by=by)
        except DwError as error:
            if error.retryable:
                raise
            refused[edit] = error.message
    return refused
