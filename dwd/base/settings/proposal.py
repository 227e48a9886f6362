"""Evaluates a proposed settings change: which values it affects and which rules it breaks.

Invariant: a change is rejected only for problems that it causes. Existing conflicts, such as those from a rule added by
an upgrade, never block a change.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.settings.declaration import AnySetting, Layer, Rule, Values
from dwd.base.settings.keys import CLUSTER, Scope, split_key


@frozen(kw_only=False)
class Texts:
    """Stored settings as a mapping from keys to texts."""

    by_key: Mapping[str, str]

    def setting(self, name: str) -> str:
        """Returns the stored text of the setting with this key, or "" if it is not set."""
        return self.by_key.get(name, "")


@frozen
class Effect:
    """A change, in one scope, to a setting's effective value or to the level that the value comes from."""

    setting: AnySetting
    scope: Scope
    before: Layer[Any]
    after: Layer[Any]


class Proposal:
    """A proposed settings change. `edits` maps keys to new values, and an empty value removes its key.

    `new_chain` is the certificate chain that the edits name, in PEM, if the cluster does not store it yet.
    """

    def __init__(
        self,
        catalogue: Mapping[str, AnySetting],
        stored: Mapping[str, str],
        edits: Mapping[str, str],
        new_chain: str = "",
    ) -> None:
        self.new_chain = new_chain
        self.edits = {key: text for key, text in sorted(edits.items()) if text != stored.get(key, "")}
        self.before, self.after = Texts(stored), Texts({**stored, **self.edits})
        self._catalogue = catalogue
        self._stored = [
            (catalogue[name], scope) for name, scope in map(split_key, self.after.by_key) if name in catalogue
        ]

    def effects(self) -> Iterator[Effect]:
        """Yields each change to an effective value or to its source level, sorted by setting name.

        A node, bucket or region that only inherits the cluster's value gets no entry of its own.
        """
        targets = [(setting, CLUSTER) for setting in self._catalogue.values()]
        targets += [
            (setting, scope)
            for setting, scope in self._stored
            if scope != CLUSTER and setting.key_for_scope(scope) in self.edits
        ]
        for setting, scope in sorted(targets, key=lambda place: place[0].name):
            before, after = setting.resolve(self.before, scope), setting.resolve(self.after, scope)
            if before != after:
                yield Effect(setting=setting, scope=scope, before=before, after=after)

    def find_overridden_defaults(self) -> Iterator[tuple[AnySetting, Layer[Any]]]:
        """Yields each setting whose default would change with the customer tier, but which an explicit value overrides.

        Each setting is paired with its new default.
        """
        for setting in self._catalogue.values():
            before, after = (_resolve_default(setting, texts) for texts in (self.before, self.after))
            if before.value != after.value != setting.effective_value(self.after):
                yield setting, after

    def list_warnings(self) -> list[str]:
        """Returns warnings about the change's irreversible effects."""
        changed = (effect for effect in self.effects() if effect.before.value != effect.after.value)
        return [
            warning
            for effect in changed
            if (warning := _evaluate_rule(effect.setting.danger, self.after, effect.scope))
        ]

    def find_newly_ineffective(self) -> Iterator[tuple[AnySetting, str]]:
        """Yields the explicitly set settings that this change makes ineffective, each with the reason."""
        for setting, scope in self._stored:
            why = self.after.setting(setting.key_for_scope(scope)) and _evaluate_rule(
                setting.ineffective, self.after, scope
            )
            if why and not _evaluate_rule(setting.ineffective, self.before, scope):
                yield setting, why

    def require_consistent(self) -> None:
        """Raises InvalidArgument settings.contradiction if the change introduces a conflict."""
        for scope in dict.fromkeys((CLUSTER, *(scope for _, scope in self._stored))):
            for setting in self._catalogue.values():
                why = _evaluate_rule(setting.contradiction, self.after, scope)
                if why and not _evaluate_rule(setting.contradiction, self.before, scope):
                    raise InvalidArgument(
                        "settings.contradiction",
                        f"the settings would conflict: {why}",
                        hint="change them together: `dwctl settings set NAME=VALUE NAME=VALUE`",
                        setting=setting.name,
                    )

    def require_effective(self) -> None:
        """Raises InvalidArgument settings.ineffective if the change sets a value that would have no effect."""
        for setting, scope in self._stored:
            if self.edits.get(setting.key_for_scope(scope)) and (
                why := _evaluate_rule(setting.ineffective, self.after, scope)
            ):
                raise no_effect_error(
                    setting, why, hint="change that setting first, or change both in one `dwctl settings set`"
                )


def no_effect_error(setting: AnySetting, why: str, *, hint: str) -> InvalidArgument:
    """Returns the error for a value that would have no effect."""
    return InvalidArgument(
        "settings.ineffective", f"{setting.name} would have no effect: {why}", hint=hint, setting=setting.name
    )


def _evaluate_rule(rule: Rule | None, texts: Texts, scope: Scope) -> str:
    return rule(Values(texts, scope)) if rule else ""


def _resolve_default(setting: AnySetting, texts: Texts) -> Layer[Any]:
    """Returns the layer that would apply without an explicit value."""
    return next(layer for layer in setting.layers(texts) if not layer.key)
