"""Defines the kinds of IAM entities, the names of their attributes, and the edits that change them.

An entity is a set of attributes with text values. An attribute named KIND:NAME refers to another entity, such as
`policy:readonly`. Each kind of entity may have these attributes:

    policy     created, document
    provider   created, issuer, audiences, authority, keys
    group      created, policy:NAME, disabled
    role       created, policy:NAME, provider:NAME, claims, seconds-max, disabled, generation
    user       policy:NAME, group:NAME, role:NAME (the user may assume it), no-new-buckets, own-buckets,
               minio-compatible
    key        expires, document, generation (set if the key was imported), name, description

The module `details` defines more attributes, such as tags and inline policies.
"""

import re
from collections.abc import Mapping
from enum import IntEnum

from dwd.base import gates
from dwd.base.frozen import frozen

VERSION = gates.IAM
CREATED, DOCUMENT, EXPIRES, NO_NEW_BUCKETS = "created", "document", "expires", "no-new-buckets"
ISSUER, AUDIENCES, AUTHORITY, KEYS = "issuer", "audiences", "authority", "keys"
CLAIMS, SECONDS_MAX, DISABLED, GENERATION = "claims", "seconds-max", "disabled", "generation"
MINIO_USER, OWN_BUCKETS = "minio-compatible", "own-buckets"
YES = "yes"
DIGEST_KEY_PREFIX = "deleted/key/"
"""Starts the IDs of the access keys that carry HMAC keys for revoked secrets. They are no credentials."""
STS_USER = "_sts"
"""The internal user whose keys encrypt session tokens. It owns the buckets that role sessions create."""
BUILT_IN_POLICIES = ("readonly", "readwrite", "writeonly")
Attributes = Mapping[str, str]

LDAP_USER, LDAP_KEY, LDAP_SETTINGS = "_ldap", "ldap/lookup", "ldap-settings"
"""The internal user, its key whose secret is the lookup account's password, and that key's attribute."""
INTERNAL_USERS = frozenset({STS_USER, LDAP_USER})
LDAP_USER_PREFIX, LDAP_LOGIN = "ldap-", "ldap-login"
LDAP_SUSPENDED = "ldap-suspended"
"""Says why the directory bars a user. It is separate from the user's standing, which only admins change."""
LDAP_DISABLED_AT = "ldap-disabled-at"
"""When the account was last disabled, by the directory's clock. A new value ends the user's sessions for good."""
FROM_LDAP = "ldap"
"""Replaces YES in a user's references to policies and groups that the directory grants."""


class Entity(IntEnum):
    """The kinds of IAM entity. An entity refers only to kinds listed before its own."""

    POLICY = 0
    PROVIDER = 1
    GROUP = 2
    ROLE = 3
    USER = 4
    KEY = 5

    @property
    def label(self) -> str:
        return self.name.lower()

    @property
    def has_own_table(self) -> bool:
        return self in {Entity.USER, Entity.KEY}

    def reference(self, name: str) -> str:
        """Returns the attribute name, KIND:NAME, by which other entities refer to the entity `name` of this kind."""
        return f"{self.label}:{name}"

    def list_referenced(self, attributes: Attributes) -> list[str]:
        """Returns the names of the entities of this kind to which the attributes refer."""
        prefix = self.reference("")
        return sorted(key.removeprefix(prefix) for key in attributes if key.startswith(prefix))


class Verb(IntEnum):
    UPDATE = 0
    CREATE = 1
    DELETE = 2


@frozen
class IamAttribute:
    """A change to one attribute. An empty value removes it."""

    name: str
    value: str = ""


@frozen
class IamEdit:
    """A change to one IAM entity. Users and keys can only be updated; other commands create and delete them."""

    kind: Entity
    name: str
    verb: Verb = Verb.UPDATE
    attributes: tuple[IamAttribute, ...] = ()
    expected: str = ""
    """If set, the edit is refused unless the entity's attributes have this digest."""


def build_edit(kind: Entity, name: str, attributes: Attributes, verb: Verb = Verb.UPDATE) -> IamEdit:
    changes = tuple(IamAttribute(name=key, value=value) for key, value in attributes.items())
    return IamEdit(kind=kind, name=name, verb=verb, attributes=changes)


def is_ldap_user(name: str) -> bool:
    """Returns whether a user's name derives from an entryUUID or objectGUID."""
    return re.fullmatch(LDAP_USER_PREFIX + "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", name) is not None
