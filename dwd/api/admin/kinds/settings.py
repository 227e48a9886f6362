"""Reads and plans changes to the cluster settings in a configuration file.

A setting is written as NAME, or with a scope as NAME@node/NODE, NAME@region/REGION or NAME@bucket/BUCKET.

A storage class can keep its data on an external S3 server. Its setting then has the value remote:REMOTE/BUCKET, where
REMOTE is the name under which that server is registered.
"""

from collections.abc import Iterable
from contextlib import aclosing, suppress
from typing import Annotated

from pydantic import BeforeValidator

from dwd.api.admin.kinds.handler import Call, Handler, InvalidField, Reference
from dwd.api.admin.kinds.remote_access import can_contact, open_remote_bucket
from dwd.api.admin.settings.changes import parse_edit, plan_edits
from dwd.api.admin.settings.names import format_scope, look_up_setting, require_scope, resolve_setting_scope
from dwd.api.admin.settings.snapshot import read_snapshot
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.settings.cluster_name import CLUSTER_NAME
from dwd.base.settings.declaration import AnySetting
from dwd.base.settings.frameworks import ENABLED
from dwd.base.settings.keys import Scope, split_key
from dwd.blocks.placement.core.remote_tiers import RemoteTier, is_remote_tier, parse_remote_tier
from dwd.blocks.placement.settings import CLASS_PLACES
from dwd.meta.core.control.settings.commands import SettingEdit
from dwd.meta.core.control.settings.table import EDITS_MAX
from dwd.meta.settings import VERSION_MAX

_CHANGE, _REMOTE = "ClusterSettings/ChangeSettings", "remote:"
_CLASSES = {setting: name for name, setting in CLASS_PLACES.items()}
_OWN_COMMANDS: dict[AnySetting, str] = {
    CLUSTER_NAME: "dwctl cluster rename",
    VERSION_MAX: "dwctl settings set",
    **dict.fromkeys(ENABLED.values(), "dwctl compliance enable"),
}
"""The settings that a file cannot contain, each with the command that changes it.

Applying a file with pruning resets the settings that the file omits. Resetting these could activate a new version of
the Raft commands, or disable a compliance framework.
"""


def _format_scalar(value: object) -> object:
    if isinstance(value, bool):
        return "on" if value else "off"
    return str(value) if isinstance(value, int | float) else value


class SettingHandler(Handler[str]):
    model = Annotated[str, BeforeValidator(_format_scalar, json_schema_input_type=str | bool | float)]
    read_method = "ClusterSettings/ListClusterSettings"
    of_buckets = False

    async def read(self) -> dict[str, str]:
        """Returns the stored settings by NAME or NAME@SCOPE. Skips unknown settings and scopes."""
        topology, entries = self.view.topology(), {}
        for row in topology.settings:
            name, scope = split_key(row.name)
            if name not in CATALOGUE or (scope.bucket and self.view.bucket(scope.bucket) is None):
                continue
            if owner := format_scope(self.context, scope):
                name += "@" + owner.replace(" ", "/", 1)
            with suppress(InvalidArgument, NotFound):  # it is not for this section, or it counts as not set
                setting, _ = self._parse_scoped_name(name)
                is_remote = setting in _CLASSES and is_remote_tier(row.value)
                entries[name] = (
                    _REMOTE + topology.setting(row.value) if is_remote else _format_value(setting, row.value)
                )
        return entries

    def normalize(self, name: str, wanted: str, _current: str | None) -> str:
        """Rewrites the value in the form that `read` returns, so that equal values compare equal."""
        if tier := _find_remote_tier(name, wanted):
            return _REMOTE + tier
        return _format_value(self._parse_scoped_name(name)[0], wanted)

    def list_references(self, name: str, entry: str) -> Iterable[Reference]:
        """Yields the bucket in the setting's scope and the remote in its value, if any."""
        if bucket := name.partition("@bucket/")[2]:
            yield self.build_bucket_reference("", bucket)
        if tier := _find_remote_tier(name, entry):
            yield Reference("", "remotes", parse_remote_tier(tier).remote)

    async def plan_put(self, name: str, wanted: str, _current: str | None) -> list[Call]:
        """Returns the calls that change the setting, or that assign a remote tier to a storage class."""
        if tier := _find_remote_tier(name, wanted):
            await self._check_reachable(parse_remote_tier(tier))
            return [
                Call("Lifecycle/SetStorageClass", {"name": _CLASSES[self._parse_scoped_name(name)[0]], "depot": tier})
            ]
        return self._plan_change(name, wanted)

    async def plan_removal(self, name: str, _current: str) -> list[Call]:
        """Returns the calls that unset the setting."""
        return self._plan_change(name, None)

    async def combine(self, calls: list[Call]) -> list[Call]:
        """Merges changes into batches. Settings constrain each other, so they are validated and changed together."""
        changes = [change for call in calls if call.method == _CHANGE for change in call.fields["wishes"]]
        if not changes:
            return calls
        edits = [SettingEdit(key=key, value=value) for key, value in self.planned_settings.items()]
        self.warnings += plan_edits(self.context, edits, await read_snapshot(self.context)).proposal.list_warnings()
        batches = (changes[start : start + EDITS_MAX] for start in range(0, len(changes), EDITS_MAX))
        joined = [
            Call(_CHANGE, {"wishes": batch, "reason": "applied from a file"}, tuple(change["name"] for change in batch))
            for batch in batches
        ]
        return joined + [call for call in calls if call.method != _CHANGE]

    async def _check_reachable(self, tier: RemoteTier) -> None:
        if self.may_call("Lifecycle/SetStorageClass") and can_contact(self, tier.remote):
            async with (
                open_remote_bucket(self, tier.remote, tier.bucket) as bucket,
                aclosing(bucket.pages(prefix=self.context.depots.object_key(tier, ""))) as pages,
            ):
                _ = await anext(pages)

    def _plan_change(self, name: str, value: str | None) -> list[Call]:
        setting, scope = self._parse_scoped_name(name)
        edit = parse_edit(setting, value, node=scope.node, bucket=scope.bucket, region=scope.region)
        if edit.value == self.view.topology().setting(edit.key):
            return []
        self.planned_settings[edit.key] = edit.value
        return [Call(_CHANGE, {"wishes": [{"name": setting.name, "value": value, **_parse_scope_suffix(name)}]})]

    def _parse_scoped_name(self, name: str) -> tuple[AnySetting, Scope]:
        """Parses NAME@SCOPE. A named bucket need not exist yet. Raises InvalidArgument or NotFound."""
        setting, owner = look_up_setting(self.context, name.partition("@")[0]), _parse_scope_suffix(name)
        if setting in _OWN_COMMANDS:
            raise InvalidField("", f"a file cannot set {setting.name}", hint=f"use `{_OWN_COMMANDS[setting]}`")
        if ("bucket" in owner) != self.of_buckets:
            hint = "put NAME@bucket/BUCKET under bucket_settings, and all others under settings"
            raise InvalidField("", f"{setting.name} is in the wrong section", hint=hint)
        scope = Scope(bucket=owner["bucket"]) if self.of_buckets else resolve_setting_scope(self.context, **owner)
        require_scope(setting, scope)
        if owner and (spelled := format_scope(self.context, scope).partition(" ")[2]) not in owner.values():
            raise InvalidField("", f"a file must call a {scope.level} by its name", hint=f"write {spelled}")
        return setting, scope


class BucketSettingHandler(SettingHandler):
    of_buckets = True


def _parse_scope_suffix(name: str) -> dict[str, str]:
    if "@" not in name:
        return {}
    level, _, owner = name.partition("@")[2].partition("/")
    if level not in {"node", "region", "bucket"} or not owner:
        raise InvalidField("", "invalid scope after @", hint="use @node/NODE, @region/REGION or @bucket/BUCKET")
    return {level: owner}


def _find_remote_tier(name: str, value: str) -> str:
    is_remote = CATALOGUE.get(name) in _CLASSES and value.startswith(_REMOTE)
    return str(parse_remote_tier(value.removeprefix(_REMOTE))) if is_remote else ""


def _format_value(setting: AnySetting, text: str) -> str:
    """Returns the value as it is shown to users, or as it is stored if the shown form would round it.

    Raises InvalidArgument.
    """
    value = setting.parse(text)
    with suppress(InvalidArgument):
        if setting.parse(shown := setting.kind.show(value)) == value:
            return shown
    return setting.kind.store(value)
