"""Says who should reach what in one company. It imports nothing of dwd.

An identity is a Python object, so a name that is used again inherits nothing unless a rule here says so.
"""

from dataclasses import dataclass, field

KINDS = ("list", "read", "write", "delete", "administer")
HOME = "${ldap:username}"
HERE, ELSEWHERE = "127.0.0.0/8", "192.0.2.0/24"
EVERYONE, ACCOUNT = "everyone", "account"
BY_DEFAULT, ATTACHED = "by default", "attached"
SHARED = "shared"


@dataclass(frozen=True)
class Rule:
    allows: bool
    kinds: tuple[str, ...]
    bucket: str
    folder: str = ""
    network: str = ""
    principal: Identity | str = EVERYONE

    def matches(self, who, kind, bucket, folder):
        if isinstance(self.principal, Identity):  # a Deny also binds the next holder of the name
            is_named = who is self.principal if self.allows else who.name == self.principal.name
        else:
            is_named = self.principal == EVERYONE or who is not ANONYMOUS
        in_folder = not self.folder or folder == (who.home if self.folder == HOME else self.folder)
        return is_named and in_folder and kind in self.kinds and bucket == self.bucket and self.network != ELSEWHERE


@dataclass(eq=False)
class Identity:
    """A local user, a person, a role, a group or an operator."""

    name: str
    exists: bool = True
    enabled: bool = True
    policies: list[str] = field(default_factory=list)
    groups: list[Identity] = field(default_factory=list)
    roles: list[Identity] = field(default_factory=list)
    login: str = ""
    home: str = ""
    """The login, unless somebody else had it first."""
    dn: str = ""
    own_buckets: str = ""
    """How the user has the policy `_own-buckets`, if at all."""
    hidden_files: frozenset[str] = frozenset()
    """What was in the trash when the user took over a deleted user's name."""

    def replace_default_policy(self):
        self.own_buckets = "" if self.own_buckets == BY_DEFAULT else self.own_buckets

    def list_policies(self):
        return [*self.policies, *(name for group in self.groups if group.exists for name in group.policies)]

    @property
    def is_active(self):
        is_mapped = any(group.exists and group.policies for group in self.groups)
        return self.exists and self.enabled and (is_mapped or not self.login)


ANONYMOUS = Identity("anonymous")


@dataclass(eq=False)
class Credential:
    user: Identity
    secrets: tuple[str, ...]
    """Nothing, a REST token, a key's ID and secret, or those two and a session token."""
    ended: bool = False
    parent: Credential | None = None
    role: Identity | None = None
    region: str = ""
    """The only region that knows a REST token."""

    @property
    def works(self):
        has_role = self.role is None or (self.role.exists and self.role in self.user.roles)
        return not self.ended and self.user.is_active and has_role and (self.parent is None or self.parent.works)


@dataclass
class Link:
    """A link to a file in the folder SHARED, which an operator has signed with a user's key."""

    id: str
    target: str
    bucket: str
    key: Credential
    creator: Identity
    ended: bool = False


@dataclass
class Bucket:
    owner: Identity
    is_granted: bool
    """Whether an operator gave it to its owner."""
    rules: list[Rule] = field(default_factory=list)
    acl_writer: Identity | None = None
    acl_readers: dict[str, Identity] = field(default_factory=dict)
    """The user whom an object's ACL lets read it, by its name in the folder SHARED."""
    former_owners: set[str] = field(default_factory=set)
    """The names that an object's ACL cannot have."""
    trash: dict[str, str] = field(default_factory=dict)
    """The region that deleted each file of the folder SHARED."""


@dataclass
class Model:
    policies: dict[str, list[Rule]] = field(default_factory=dict)
    buckets: dict[str, Bucket] = field(default_factory=dict)
    users: list[Identity] = field(default_factory=list)
    credentials: list[Credential] = field(default_factory=lambda: [Credential(ANONYMOUS, ())])
    links: list[Link] = field(default_factory=list)

    def upgrade(self):
        """Makes the ownerships of local users grants. Returns the users whose `_own-buckets` changes."""
        owners = [bucket.owner for bucket in self.buckets.values()]
        for bucket in self.buckets.values():
            bucket.is_granted = not bucket.owner.login
        changed = [user for user in self.users if user.exists and user.own_buckets and (user.policies or user.groups)]
        for user in changed:
            user.own_buckets = ATTACHED if user in owners else ""
        return changed

    def opens(self, link):
        is_valid = not link.ended and link.creator.exists and link.key.works
        return is_valid and self.allows(link.key.user, None, "read", link.bucket, SHARED)

    def list_trash(self, user, name):
        """Returns the deleted files that a user may see and restore."""
        may_restore = all(self.allows(user, None, kind, name, SHARED) for kind in ("read", "write"))
        may_list = self.allows(user, None, "list", name, "")
        return self.buckets[name].trash.keys() - user.hidden_files if may_restore and may_list else set()

    def allows(self, user, role, kind, name, folder, file=""):
        """Decides a request of an active user, who may have assumed a role."""
        who, bucket = role or user, self.buckets[name]
        rules = [*bucket.rules, *self._list_rules(who), *(rule for rule in self._list_rules(user) if not rule.allows)]
        if effects := [rule.allows for rule in rules if rule.matches(who, kind, name, folder)]:
            return all(effects)
        owns = who is bucket.owner and (bucket.is_granted or bool(who.own_buckets))
        reads = kind == "read" and who is bucket.acl_readers.get(file)
        return owns or reads or (who is bucket.acl_writer and kind in {"write", "delete"})

    def can_reach(self, user, *request):
        """Returns whether any credential that the user can get is allowed the request."""
        roles = [None, *(role for role in user.roles if role.exists)]
        return user.is_active and any(self.allows(user, role, *request) for role in roles)

    def _list_rules(self, identity):
        return [rule for name in identity.list_policies() for rule in self.policies[name]]
