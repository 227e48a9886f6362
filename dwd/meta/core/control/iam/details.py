"""Names the attributes that came with the IAM API. Regions of release 1.3 would ignore them.

policy     path, tag:KEY, description, default-version, last-version, version:ID, version-created:ID
group      path, inline:NAME
role       path, tag:KEY, inline:NAME, description, trust, any-user (every user may assume it)
user       path, tag:KEY, inline:NAME, iam-api (the user may call the IAM API)
key        parent (the key that created it in the console)

A policy's default version is its `document`, and `version:ID` holds each other one. `trust` only keeps the wording of a
trust policy: references and claims decide who may assume a role.
"""

import hashlib
import json

from dwd.base import gates
from dwd.meta.core.control.iam.entities import Attributes, Entity

DETAILS_VERSION = gates.IAM_DETAILS
IAM_API, PATH, DESCRIPTION, TRUST, ANY_USER = "iam-api", "path", "description", "trust", "any-user"
KEY_NAME = "name"
DEFAULT_VERSION, LAST_VERSION = "default-version", "last-version"
TAG, INLINE, POLICY_VERSION, VERSION_CREATED = "tag:", "inline:", "version:", "version-created:"
TAG_MARK = "="
"""Precedes a tag's value, because an attribute cannot be empty."""
PARENT = "parent"
"""The attribute of a child key. Its value is GENERATION:ID of the parent, because an ID can get another secret."""


def select_prefixed(attributes: Attributes, prefix: str) -> dict[str, str]:
    """Returns the attributes whose names have the prefix, by the rest of their names."""
    return {key.removeprefix(prefix): value for key, value in attributes.items() if key.startswith(prefix)}


def read_tags(attributes: Attributes) -> dict[str, str]:
    return {key: value.removeprefix(TAG_MARK) for key, value in select_prefixed(attributes, TAG).items()}


def may_assume(user: Attributes, role_name: str, role: Attributes) -> bool:
    return Entity.ROLE.reference(role_name) in user or ANY_USER in role


def compute_digest(attributes: Attributes) -> str:
    """Returns the value for `IamEdit.expected`."""
    return hashlib.sha256(json.dumps(sorted(attributes.items())).encode()).hexdigest()
