"""Handles the IAM policies, groups and roles in a configuration file.

The members of groups and roles are not listed here. Instead, each user's entry names its groups and roles.
"""

import json
from abc import abstractmethod
from collections.abc import Container, Iterable
from typing import ClassVar

from pydantic import Field

from dwd.api.admin import iam
from dwd.api.admin.context import AdminContext
from dwd.api.admin.iam_details import FIELDS, FIRST_VERSION
from dwd.api.admin.kinds.fields import PolicyDocument, Seconds, attribute_errors_to, encode_policy, reserve_name
from dwd.api.admin.kinds.handler import Call, Entry, Handler, InvalidField, Names, Reference, require_unchanged
from dwd.api.admin.kinds.iam_details import decode_fields, plan_fields
from dwd.base.errors import InvalidArgument
from dwd.base.seen import hash_seen
from dwd.base.units import join_first_few
from dwd.base.work import collect
from dwd.meta.core.control.iam import entities
from dwd.meta.core.control.iam.entities import Attributes, Entity
from dwd.meta.core.control.iam.table import ENTITIES_MAX, REFERENCES_MAX
from dwd.objects.iam.issuer import SECONDS_DEFAULT
from dwd.objects.iam.trust_policy import parse_trust, read_issuers
from dwd.runtime.turns import run_in_steps

ENTRIES_A_TURN = 64
_SECTIONS = {Entity.POLICY: "policies", Entity.GROUP: "groups", Entity.ROLE: "roles", Entity.USER: "users"}


class PolicyEntry(Entry):
    depends_on: ClassVar = {"default_version": ("versions",)}

    document: PolicyDocument
    """An IAM policy without Principal."""
    path: str = "/"
    description: str = ""
    tags: dict[str, str] = Field(default={})
    default_version: str = FIRST_VERSION
    """The ID of `document` in the IAM API."""
    versions: dict[str, PolicyDocument] = Field(default={})
    """The other documents by ID."""


class GroupEntry(Entry):
    enabled: bool = True
    """Only a store that stands in for MinIO can disable a group."""
    policies: Names = ()
    inline_policies: dict[str, PolicyDocument] = Field(default={})
    path: str = "/"


class RoleEntry(Entry):
    enabled: bool = True
    policies: Names = ()
    provider: str = ""
    """The OIDC provider whose tokens may assume the role. It cannot be changed."""
    claims: Names = ()
    """Conditions on those tokens, as CLAIM=PATTERN. A change revokes the role's sessions."""
    seconds_max: Seconds = SECONDS_DEFAULT
    """The longest session."""
    inline_policies: dict[str, PolicyDocument] = Field(default={})
    path: str = "/"
    description: str = ""
    tags: dict[str, str] = Field(default={})
    any_user: bool = False
    """Whether every user may assume the role."""
    trust_policy: PolicyDocument | None = Field(default=None, exclude=True)
    """It is only checked. It must say the same as `any_user`, `provider`, `claims` and the users' `roles`."""


class EntityHandler[E: Entry](Handler[E]):
    """Reads and removes the IAM entities of one kind."""

    entity: Entity
    removal_method: str

    @abstractmethod
    def decode(self, attributes: Attributes) -> E:
        """Converts an entity's stored IAM attributes to its entry in a configuration file."""
        ...

    async def read(self) -> dict[str, E]:
        """Returns the stored entities of this kind by name, and records which names are in use."""
        self._names, self._attributes = set(self.view.iam_names(self.entity)), dict[str, Attributes]()
        stored = ((name, self.view.iam_attributes(self.entity, name)) for name in sorted(self._names))
        entries = ((name, self.decode(self._attributes.setdefault(name, read))) for name, read in stored if read)
        return dict(await run_in_steps(collect(entries, ENTRIES_A_TURN)))

    async def plan_removal(self, name: str, _current: E) -> list[Call]:
        return [Call(self.removal_method, {"name": name})]

    def hash_current(self, name: str, attribute: str) -> str:
        """Returns the `seen_sha256` of a call that replaces an attribute as `read` has found it."""
        return hash_seen(self._attributes.get(name, {}).get(attribute, ""))

    def check_and_reserve_name(self, name: str) -> None:
        iam.NAME.check(name)
        reserve_name(self._names, name, ENTITIES_MAX, f"entries of the kind {self.entity.label}")


class PolicyHandler(EntityHandler[PolicyEntry]):
    model, entity = PolicyEntry, Entity.POLICY
    read_method, removal_method = "Iam/GetIamPolicy", "Iam/DeleteIamPolicy"

    def decode(self, attributes: Attributes) -> PolicyEntry:
        return PolicyEntry.model_validate(
            {"document": attributes[entities.DOCUMENT], **decode_fields(self.entity, attributes)}
        )

    async def plan_put(self, name: str, wanted: PolicyEntry, _current: PolicyEntry | None) -> list[Call]:
        """Validates the policy, and returns the call that stores it. Built-in policies cannot be replaced."""
        self.check_and_reserve_name(name)
        if name in entities.BUILT_IN_POLICIES:
            raise InvalidArgument("iam.built_in", f"policy {name} is built in", hint="choose another name")
        with attribute_errors_to("document"):
            document = await iam.validate_policy(encode_policy(wanted.document), self.context)
        details = await plan_fields(self.context, self.entity, name, wanted)
        if details and _current and _current.document == wanted.document:
            return details
        fields = {"name": name, "document": document, "seen_sha256": self.hash_current(name, entities.DOCUMENT)}
        return [Call("Iam/PutIamPolicy", fields), *details]


class GroupHandler(EntityHandler[GroupEntry]):
    model, entity = GroupEntry, Entity.GROUP
    read_method, removal_method = "Iam/ListIamGroups", "Iam/DeleteIamGroup"

    def decode(self, attributes: Attributes) -> GroupEntry:
        return GroupEntry(
            enabled=entities.DISABLED not in attributes,
            policies=tuple(Entity.POLICY.list_referenced(attributes)),
            **decode_fields(self.entity, attributes),
        )

    def list_references(self, _name: str, entry: GroupEntry) -> Iterable[Reference]:
        return build_policy_references(entry.policies)

    async def plan_put(self, name: str, wanted: GroupEntry, current: GroupEntry | None) -> list[Call]:
        """Returns the calls that create the group, or change its state and policies."""
        self.check_and_reserve_name(name)
        links = plan_links(Entity.GROUP, name, Entity.POLICY, wanted.policies, current.policies if current else ())
        details = await plan_fields(self.context, self.entity, name, wanted)
        with attribute_errors_to("enabled"):
            _ = iam.encode_group_state(self.context, enabled=wanted.enabled)
        if current is None:
            state = {} if wanted.enabled else {"disabled": True}
            return [Call("Iam/CreateIamGroup", {"name": name, "policies": wanted.policies, **state}), *details]
        calls = insert_details(links, details)
        if wanted.enabled == current.enabled:
            return calls
        switch = Call("Iam/SetIamGroup", {"name": name, "enabled": wanted.enabled})
        return [*calls, switch] if wanted.enabled else [switch, *calls]


class RoleHandler(EntityHandler[RoleEntry]):
    model, entity = RoleEntry, Entity.ROLE
    read_method, removal_method = "Iam/ListIamRoles", "Iam/DeleteIamRole"

    def __init__(self, context: AdminContext) -> None:
        super().__init__(context)
        self._given: dict[str, RoleEntry] = {}

    def decode(self, attributes: Attributes) -> RoleEntry:
        claims = json.loads(attributes.get(entities.CLAIMS, "{}"))
        return RoleEntry(
            enabled=entities.DISABLED not in attributes,
            policies=tuple(Entity.POLICY.list_referenced(attributes)),
            provider="".join(Entity.PROVIDER.list_referenced(attributes)[-1:]),
            claims=tuple(f"{claim}={pattern}" for claim, patterns in claims.items() for pattern in patterns),
            seconds_max=int(attributes.get(entities.SECONDS_MAX, SECONDS_DEFAULT)),
            **decode_fields(self.entity, attributes),
        )

    def normalize(self, name: str, wanted: RoleEntry, current: RoleEntry | None) -> RoleEntry:
        """Fills in the default session length, and keeps a disabled role disabled unless the file enables it."""
        self._given[name] = wanted = self.keep_disabled(name, wanted, current)
        return wanted.model_copy(update={"seconds_max": wanted.seconds_max or SECONDS_DEFAULT, "trust_policy": None})

    def check_planned(self, name: str, removed: Container[tuple[str, str]]) -> None:
        """Raises InvalidField unless the role's trust policy says exactly who may assume it after the plan."""
        if (role := self._given.get(name)) is None or role.trust_policy is None:
            return
        users, providers = self.planned.get("users", {}), self.planned.get("providers", {})
        stored = self.view.iam_names(Entity.USER, Entity.ROLE.reference(name))
        trusted = {user for user in stored if user not in users and ("users", user) not in removed}
        trusted |= {user for user, entry in users.items() if name in entry.roles}
        spellings = {user.lower(): user for user in trusted}

        def resolve_user(user: str) -> str:
            is_known = user in trusted or user in users or self.view.user(user[:255])
            return user if is_known else spellings.get(user.lower(), "")

        issuers = read_issuers(self.view) | {provider: entry.issuer for provider, entry in providers.items()}
        with attribute_errors_to("trust_policy"):
            stated = parse_trust(encode_policy(role.trust_policy), resolve_user, issuers)
        claims = {f"{claim}={pattern}" for claim, patterns in stated.claims.items() for pattern in patterns}
        differences = {
            "`any_user`": stated.any_user != role.any_user,
            "`provider` and `claims`": (stated.provider, claims) != (role.provider, set(role.claims)),
            f"the `roles` of {join_first_few(sorted(stated.users ^ trusted))}": stated.users != trusted,
        }
        if fields := " and ".join(field for field, differs in differences.items() if differs):
            message = f"it differs from {fields}, which decide who may assume the role"
            raise InvalidField("trust_policy", message, hint="change those, or remove trust_policy if they are right")

    def list_references(self, _name: str, entry: RoleEntry) -> Iterable[Reference]:
        yield from build_policy_references(entry.policies)
        if entry.provider:
            yield Reference("provider", "providers", entry.provider)

    async def plan_put(self, name: str, wanted: RoleEntry, current: RoleEntry | None) -> list[Call]:
        """Returns the calls that create or update the role. Its provider cannot change."""
        self.check_and_reserve_name(name)
        if bool(wanted.provider) != bool(wanted.claims):
            message = "a provider and conditions on its claims are required together"
            raise InvalidField("claims", message, hint="to accept all tokens, use the condition sub=*")
        _ = iam.encode_role_limits(wanted.claims, wanted.seconds_max)
        calls = []
        links = plan_links(Entity.ROLE, name, Entity.POLICY, wanted.policies, current.policies if current else ())
        details = await plan_fields(self.context, self.entity, name, wanted)
        if current is None:
            # A role gets all its policies at once, or else none until it is disabled.
            at_once = wanted.enabled and not details
            current = wanted.model_copy(update={"enabled": True, "policies": wanted.policies if at_once else ()})
            fields = current.model_dump(exclude={"enabled", *FIELDS[self.entity]})
            calls.append(Call("Iam/CreateIamRole", {"name": name, **fields}))
            if at_once:
                return calls
            calls.append(Call("Iam/SetIamRole", {"name": name, "enabled": False}))
            current = current.model_copy(update={"enabled": False})
        links, separate = insert_details(links, details), {"policies", *FIELDS[self.entity]}
        require_unchanged(wanted, current, "provider", hint="create a role with another name")
        changes = {key: value for key, value in wanted if key not in separate and value != getattr(current, key)}
        if "claims" in changes:
            changes["seen_sha256"] = self.hash_current(name, entities.CLAIMS)
        update = [Call("Iam/SetIamRole", {"name": name, **changes})] if changes else []
        return calls + (update + links if current.enabled else links + update)


def build_policy_references(names: Names) -> list[Reference]:
    return [Reference("policies", "policies", name) for name in names if name not in entities.BUILT_IN_POLICIES]


def insert_details(links: list[Call], details: list[Call]) -> list[Call]:
    """Changes inline policies before the first removal, so that a Deny stays in effect while it moves."""
    removals = (at for at, call in enumerate(links) if "Detach" in call.method or "remove_users" in call.fields)
    position = next(removals, len(links))
    return [*links[:position], *details, *links[position:]]


def plan_links(holder: Entity, name: str, kind: Entity, wanted: Names, current: Names) -> list[Call]:
    """Returns the calls that give an entity exactly the `wanted` policies, groups or roles. Raises InvalidField.

    Additions come before removals, unless the entity would then have too many. So if both an old and a new policy grant
    or deny something, that rule stays in effect during the change.
    """
    limit, section = REFERENCES_MAX[kind], _SECTIONS[kind]
    if len(wanted) > limit:
        raise InvalidField(section, f"a {holder.label} can have at most {limit} {section}", hint="combine some of them")

    def build_link_call(target: str, *, add: bool) -> Call:
        if kind is Entity.POLICY:
            method = "Iam/AttachIamPolicy" if add else "Iam/DetachIamPolicy"
            return Call(method, {"name": target, _SECTIONS[holder]: [name]})
        method = "Iam/SetIamGroup" if kind is Entity.GROUP else "Iam/SetIamRole"
        return Call(method, {"name": target, "add_users" if add else "remove_users": [name]})

    added = [build_link_call(target, add=True) for target in wanted if target not in current]
    removed = [build_link_call(target, add=False) for target in current if target not in wanted]
    return added + removed if len(current) + len(added) <= limit else removed + added
