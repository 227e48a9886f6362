"""Ties an access key that a user has made to the key with which they signed in, its parent.

A child key is created with its parent's policy and no later expiry. Neither can change while the parent keeps its
secret. A child key has no children of its own.

Invariant: a child key works only while its parent exists, is enabled and has the same secret. Only a new secret
from the server's variables takes the children along.
"""

from dwd.meta.core.control.iam.details import PARENT
from dwd.meta.core.control.iam.entities import GENERATION, Entity
from dwd.meta.core.control.rows import Standing
from dwd.meta.view import ControlView


def build_parent_reference(view: ControlView, parent: str) -> str:
    return f"{view.iam_attributes(Entity.KEY, parent).get(GENERATION, '')}:{parent}"


def find_parent(view: ControlView, access_key: str) -> str:
    """Returns the ID of the key's parent, or an empty string if it has none."""
    return view.iam_attributes(Entity.KEY, access_key).get(PARENT, "").partition(":")[2]


def is_parent_active(view: ControlView, reference: str) -> bool:
    generation, _, parent = reference.partition(":")
    answer, limits, _ = view.read_key_with_attributes(parent)
    is_enabled = answer.key is not None and answer.key.standing is Standing.ENABLED
    return is_enabled and limits.get(GENERATION, "") == generation


def list_children(view: ControlView, parent: str) -> list[str]:
    key = view.access_key(parent).key
    rows = view.user_keys(key.user) if key else ()
    return [row.access_key for row in rows if find_parent(view, row.access_key) == parent]
