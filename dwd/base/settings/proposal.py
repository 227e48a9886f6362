"""Judges a change of settings before it is made: which values it moves, and which rules it breaks.

Invariants: only what the change itself brings about counts against it. Settings that contradict each other already,
say since an upgrade brought a new rule, never stand in the way of another change.
"""

from __future__ import annotations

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
        return self.by_key.get(name, "")


@frozen
class Effect:
    """A value that holds in a scope, or its origin, is another one afterwards."""

    setting: AnySetting
    scope: Scope
    before: Layer[Any]
    after: Layer[Any]


class Proposal:
    """`edits` holds the texts that keys are to have; an empty one removes its key."""

    def __init__(
        self, catalogue: Mapping[str, AnySetting], stored: Mapping[str, str], edits: Mapping[str, str]
    ) -> None:
        self.edits = {key: text for key, text in sorted(edits.items()) if text != stored.get(key, "")}
        self.before, self.after = Texts(stored), Texts({**stored, **self.edits})
        self._catalogue = catalogue
        self._stored = [
            (catalogue[name], scope) for name, scope in map(split_key, self.after.by_key) if name in catalogue
        ]

    def effects(self) -> Iterator[Effect]:
        """Yields them by name. A node, bucket or region that merely follows the cluster has none of its own."""
        places = [(setting, CLUSTER) for setting in self._catalogue.values()]
        places += [(one, scope) for one, scope in self._stored if scope != CLUSTER and one.key_in(scope) in self.edits]
        for setting, scope in sorted(places, key=lambda place: place[0].name):
            before, after = setting.resolve(self.before, scope), setting.resolve(self.after, scope)
            if before != after:
                yield Effect(setting=setting, scope=scope, before=before, after=after)

    def unmoved(self) -> Iterator[tuple[AnySetting, Layer[Any]]]:
        """Yields the settings that would follow a new tier, and what they would be, had nobody set them."""
        for setting in self._catalogue.values():
            before, after = (_beneath(setting, texts) for texts in (self.before, self.after))
            if before.value != after.value != setting.of(self.after):
                yield setting, after

    def dangers(self) -> list[str]:
        """Returns what the change does that no rollback takes back."""
        moved = (effect for effect in self.effects() if effect.before.value != effect.after.value)
        return [said for effect in moved if (said := _ask(effect.setting.danger, self.after, effect.scope))]

    def silenced(self) -> Iterator[tuple[AnySetting, str]]:
        """Yields the values that operators set and that do nothing any more, each with the reason."""
        for setting, scope in self._stored:
            why = self.after.setting(setting.key_in(scope)) and _ask(setting.ineffective, self.after, scope)
            if why and not _ask(setting.ineffective, self.before, scope):
                yield setting, why

    def require_consistent(self) -> None:
        """Raises InvalidArgument settings.contradiction."""
        for scope in dict.fromkeys((CLUSTER, *(scope for _, scope in self._stored))):
            for setting in self._catalogue.values():
                why = _ask(setting.contradiction, self.after, scope)
                if why and not _ask(setting.contradiction, self.before, scope):
                    raise InvalidArgument(
                        "settings.contradiction",
                        f"the settings would conflict: {why}",
                        hint="change them together: `dwctl settings set NAME=VALUE NAME=VALUE`",
                        setting=setting.name,
                    )

    def require_effective(self) -> None:
        """Raises InvalidArgument settings.ineffective for a value that is set here and would do nothing."""
        for setting, scope in self._stored:
            if self.edits.get(setting.key_in(scope)) and (why := _ask(setting.ineffective, self.after, scope)):
                raise without_effect(
                    setting, why, hint="change that setting first, or change both in one `dwctl settings set`"
                )


def without_effect(setting: AnySetting, why: str, *, hint: str) -> InvalidArgument:
    """Returns the refusal of a value that would do nothing."""
    return InvalidArgument(
        "settings.ineffective", f"{setting.name} would have no effect: {why}", hint=hint, setting=setting.name
    )


def _ask(rule: Rule | None, texts: Texts, scope: Scope) -> str:
    return rule(Values(texts, scope)) if rule else ""


def _beneath(setting: AnySetting, texts: Texts) -> Layer[Any]:
    """Returns what would hold if no operator had set it."""
    return next(layer for layer in setting.layers(texts) if not layer.key)
