"""Exposes the settings as fields that `dwctl validate` can explain and check."""

from dwd.base.frozen import frozen
from dwd.base.validation.fields import Refusal, field_error, register_field
from dwd.node.config.accepted import list_field_rules
from dwd.node.config.load import sections_of, validate_setting
from dwd.node.config.settings import Settings


@frozen
class SettingField:
    """A key of the settings file. `name` is its section and key: "raft.tick_ms"."""

    name: str
    about: str
    accepts: tuple[tuple[str, str], ...]

    def check(self, text: str) -> None:
        """Validates a value in the format of an environment variable. Raises InvalidArgument."""
        section, _, key = self.name.partition(".")
        fault = validate_setting(section, key, text)
        if fault is not None:
            refusal = Refusal(code="config.invalid", message=f"{self.name} {fault.message}")
            raise field_error(self.name, fault.rule, fault.allowed, refusal)


def register_setting_fields() -> None:
    """Registers all settings with `dwctl validate`."""
    for section, model in sections_of(Settings).items():
        for key, field in model.model_fields.items():
            name = f"{section}.{key}"
            register_field(
                SettingField(name=name, about=field.description or "", accepts=tuple(list_field_rules(field)))
            )
