"""Decides whether an approver is independent of the requester.

Any admin can create credentials, so a second credential does not prove a second person. A token therefore counts as
its creator, and so does an operator who was added while a delay was in force.
"""

from collections.abc import Callable

from dwd.base.frozen import frozen
from dwd.features.approvals.core.operation import Operation

CREATORS_MAX = 16


@frozen
class Identity:
    created_unix_ms: int = 0
    creator: str = ""
    """The identity that this one counts as, or "" if it stands for a person of its own."""


@frozen(kw_only=False)
class Identities:
    find: Callable[[str], Identity | None]

    def find_person(self, name: str) -> str:
        """Follows the creators of an identity to a person. Returns "" if one is gone, or its name was reused."""
        identity = self.find(name)
        for _ in range(CREATORS_MAX):
            if identity is None:
                break
            if not identity.creator:
                return name
            creator = self.find(identity.creator)
            if creator is not None and creator.created_unix_ms > identity.created_unix_ms:
                break
            name, identity = identity.creator, creator
        return ""

    def explain_refusal(self, approver: str, operation: Operation) -> str:
        """Returns why the approver may not approve the operation, or "" if they may."""
        identity, person = self.find(approver), self.find_person(approver)
        if approver == operation.who:
            return "it made the request"
        if identity is not None and identity.created_unix_ms >= operation.requested_unix_ms:
            return "it was created after the request"
        if not person or not operation.person:
            return f"{operation.who if person else 'it'} cannot be traced to an operator from before the delay was set"
        return f"it and the requester both count as {person}" if person == operation.person else ""
