"""Restores policies, providers, groups and roles. Nothing comes back with rights other than those it had."""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Iterator

from dwd.features.backup.core.saved_control import SavedEntity
from dwd.meta.core.control.commands import ChangeIam
from dwd.meta.core.control.iam.entities import BUILT_IN_POLICIES, CREATED, GENERATION, Attributes, Entity, Verb, edit_of
from dwd.meta.view import ControlView


class IamRestore:
    """Yields commands by this node's copy of control, and adds to `notes` what it leaves out."""

    def __init__(self, view: ControlView, notes: list[str]) -> None:
        self._view, self._notes = view, notes
        self._restored = {Entity.POLICY.reference(name) for name in BUILT_IN_POLICIES}

    def commands(self, entities: Iterable[SavedEntity]) -> Iterator[ChangeIam]:
        for one in entities:
            saved, present = dict(one.iam), self._view.iam(one.kind, one.name)
            if lacking := self.lacking(saved):
                self._notes.append(f"{one.kind.label} {one.name} is not restored, because its {lacking} is not")
            elif present and _meaning(present) != _meaning(saved):
                self._notes.append(f"{one.kind.label} {one.name} is different in this cluster, so it is not restored")
            else:
                self._restored.add(one.kind.reference(one.name))
                if not present:  # sessions that were revoked after the backup stay revoked
                    saved |= {GENERATION: secrets.token_hex(8)} if GENERATION in saved else {}
                    yield ChangeIam(edits=(edit_of(one.kind, one.name, saved, Verb.CREATE),))

    def lacking(self, attributes: Attributes) -> str:
        """Names an entity that the attributes refer to, and that is not here as it was saved."""
        referred = ((kind, name) for kind in Entity for name in kind.among(attributes))
        return next(
            (f"{kind.label} {name}" for kind, name in referred if kind.reference(name) not in self._restored), ""
        )


def _meaning(attributes: Attributes) -> Attributes:
    return {name: value for name, value in attributes.items() if name not in {CREATED, GENERATION}}
