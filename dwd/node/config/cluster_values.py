"""Offers the node settings that belong to the cluster to `dwctl settings`, and merges their values into a node's own.

A value in the node's file or environment overrides the cluster's.
"""

from collections.abc import Mapping
from enum import Enum
from typing import Any

from pydantic.fields import FieldInfo

from dwd.api.admin.s3_certificates import CERTIFICATE_ID
from dwd.base import gates
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.settings.declaration import AnySetting, Level, Setting, Stored
from dwd.base.settings.kinds import Kind
from dwd.node.config.accepted import list_field_rules
from dwd.node.config.load import sections_of, validate_setting
from dwd.node.config.scopes import SCOPES
from dwd.node.config.settings import Settings, find_setting_conflicts

NONE = "none"
"""Stands for an empty text or list, because an empty value unsets a setting."""
_SECTIONS = sections_of(Settings)


@frozen
class FieldKind(Kind[Any]):
    """The values of a key of dwd.toml, written as in an environment variable."""

    section: str
    key: str

    @property
    def field(self) -> FieldInfo:
        return _SECTIONS[self.section].model_fields[self.key]

    @property
    def allowed(self) -> str:
        if self.field.default == ():
            return f"{NONE}, or a comma-separated list"
        if self.field.default == "":
            return f"{NONE}, or a text as described by `dwctl validate explain {self.section}.{self.key}`"
        return ", ".join(allowed for _, allowed in list_field_rules(self.field))

    def parse(self, text: str) -> Any:
        if text == NONE and self.field.default in {"", ()}:
            return self.field.default
        try:
            return getattr(_SECTIONS[self.section].model_validate({self.key: text}), self.key)
        except ValueError:
            fault = validate_setting(self.section, self.key, text)
            raise InvalidArgument("config.invalid", fault.message if fault else "is not valid") from None

    def store(self, value: Any) -> str:
        match value:
            case tuple():
                return ",".join(map(str, value)) or NONE
            case Enum():
                return str(value.value)
            case bool():
                return str(value).lower()
            case float():
                return str(value).removesuffix(".0")
            case _:
                return str(value) or NONE


def _declare(name: str) -> AnySetting:
    section, _, key = name.partition(".")
    kind, scope = FieldKind(section=section, key=key), SCOPES[name]
    when = "Nodes apply a change at once." if scope.is_live else "A node applies a change when it restarts."
    return Setting(
        name=name,
        kind=kind,
        default=kind.field.default,
        affects=f"{kind.field.description} {when}",
        portable=not scope.is_regional,
        since=gates.NODE_SETTINGS,
        is_in_node_file=True,
    )


NODE_SETTINGS = {name: _declare(name) for name, scope in SCOPES.items() if scope.is_cluster}


def read_cluster_values(stored: Stored) -> dict[str, Any]:
    """Returns the values that the cluster stores for node settings, by name."""
    layers = {name: setting.resolve(stored) for name, setting in NODE_SETTINGS.items()}
    return {name: layer.value for name, layer in layers.items() if layer.level is Level.CLUSTER}


def merge_cluster_values(own: Settings, values: Mapping[str, Any]) -> Settings:
    """Adds the cluster's values to a node's own. It leaves out those that conflict, so that the node can start."""
    inherited = {name: value for name, value in values.items() if not is_given(own, name)}
    while True:
        merged = replace_values(own, inherited)
        conflicting = {name for _, names in find_setting_conflicts(merged) for name in names if name in inherited}
        if not conflicting:
            return merged
        inherited = {name: value for name, value in inherited.items() if name not in conflicting}


def is_given(settings: Settings, name: str) -> bool:
    """Returns whether the file or a variable gives a value for the setting."""
    if name == CERTIFICATE_ID and settings.tls.s3_certificate:
        return True
    section, _, key = name.partition(".")
    return key in getattr(settings, section).model_fields_set


def get_value(settings: Settings, name: str) -> Any:
    section, _, key = name.partition(".")
    return getattr(getattr(settings, section), key)


def replace_values(settings: Settings, values: Mapping[str, Any]) -> Settings:
    """Returns a copy with the given values, which are not validated."""
    for name, value in values.items():
        section, _, key = name.partition(".")
        settings = settings.model_copy(update={section: getattr(settings, section).model_copy(update={key: value})})
    return settings
