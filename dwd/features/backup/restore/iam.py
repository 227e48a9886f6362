"""Restores IAM policies, providers, groups and roles.

An entity is skipped if this cluster has a different one of that name, or if it references an entity that is not
restored.
"""

import secrets
from collections.abc import Iterable, Iterator

from dwd.features.backup.core.saved_control import SavedEntity
from dwd.meta.core.control.commands import ChangeIam
from dwd.meta.core.control.iam.entities import (
    BUILT_IN_POLICIES,
    CREATED,
    GENERATION,
    Attributes,
    Entity,
    Verb,
    build_edit,
)
from dwd.meta.view import ControlView


class IamRestore:
    """Generates the commands that create the saved IAM entities which this cluster lacks.

    It adds a line to `notes` for each entity that it cannot restore as saved.
    """

    def __init__(self, view: ControlView, notes: list[str]) -> None:
        self._view, self._notes = view, notes
        self._restored = {Entity.POLICY.reference(name) for name in BUILT_IN_POLICIES}

    def commands(self, entities: Iterable[SavedEntity]) -> Iterator[ChangeIam]:
        for entity in entities:
            saved, present = dict(entity.iam), self._view.iam_attributes(entity.kind, entity.name)
            if lacking := self.find_missing_reference(saved):
                self._notes.append(f"{entity.kind.label} {entity.name} is not restored, because its {lacking} is not")
            elif present and _comparable_attributes(present) != _comparable_attributes(saved):
                self._notes.append(
                    f"{entity.kind.label} {entity.name} is different in this cluster, so it is not restored"
                )
            else:
                self._restored.add(entity.kind.reference(entity.name))
                if not present:  # sessions that were revoked after the backup stay revoked
                    saved |= {GENERATION: secrets.token_hex(8)} if GENERATION in saved else {}
                    yield ChangeIam(edits=(build_edit(entity.kind, entity.name, saved, Verb.CREATE),))

    def find_missing_reference(self, attributes: Attributes) -> str:
        """Names a referenced entity that was not restored as saved, or returns an empty string."""
        referred = ((kind, name) for kind in Entity for name in kind.list_referenced(attributes))
        return next(
            (f"{kind.label} {name}" for kind, name in referred if kind.reference(name) not in self._restored), ""
        )


def _comparable_attributes(attributes: Attributes) -> Attributes:
    return {name: value for name, value in attributes.items() if name not in {CREATED, GENERATION}}
