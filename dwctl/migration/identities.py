"""Plans how to recreate the users, keys, groups and policies of a MinIO export in dwd.

Invariant: no key gets a right that it lacks in MinIO. If a policy with a Deny cannot be migrated, the users who have
that policy are disabled.
"""

import json
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from functools import cached_property

from dwctl.credentials import now_unix_ms
from dwctl.migration.minio_export import IamExport, Key
from dwctl.migration.plan import Plan
from dwctl.users import iter_users
from dwd.base.errors import AlreadyExists, NotFound
from dwd.base.formats.minio_policies import (
    describe_stricter_access,
    is_same_policy,
    limit_key_policy,
)
from dwd.base.units import join_first_few
from dwd.base.validation.names import NAME_CHARACTERS_MAX
lazy from dwd.pb.admin.v1 import admin_pb2

ROOT_POLICY = "minio-root"
OWN_BUCKETS = "_own-buckets"
"""The migration detaches this built-in policy from the users that it takes over."""
_EVERYTHING = {"Statement": [{"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}]}
RENAMED_PREFIX = "minio-"
OWN_KEY_PREFIX = "DWAK"
REFERENCES_MAX = 20
"""The maximum number of policies per user or group, and of groups per user."""


class IdentityPlanner:
    """Adds the steps that migrate users, keys, groups and policies to a migration plan.

    `root` is the name of MinIO's root user, or empty. The dwd users named in `kept` are not changed.
    """

    def __init__(self, plan: Plan, export: IamExport, root: str, kept: Collection[str]) -> None:
        self._kept = {_sanitize_name("user", name) for name in kept}
        self._plan, self._export, self._root, self._client = plan, export, root, plan.client
        client, everything = plan.client, plan.client.iam_pb.ListIamRequest()
        self._users = {user.name: user for user in iter_users(client)}
        self._groups = {group.name: group for group in client.ask(client.iam.ListIamGroups, everything).groups}
        self._policies = {policy.name: policy for policy in client.ask(client.iam.ListIamPolicies, everything).policies}
        self._holders = {key.id: key.user for user in self._users.values() for key in user.keys}
        self._policy_names: dict[str, str] = {}
        """Maps each migrated policy to its name in dwd."""
        self._lost_denials: set[str] = set()
        self._by_user_name: set[str] = set()
        self._narrowed = defaultdict[str, list[str]](list)
        self._claimed: dict[tuple[str, str], str] = {}

    def plan(self) -> None:
        export = self._export
        used = {name for names in (*export.of_users.values(), *export.of_groups.values()) for name in names}
        for name, policy in sorted(export.policies.items()):
            self._plan_policy(name, policy, is_used=name in used)
        keys = defaultdict[str, list[Key]](list)
        for key in (*export.users, *export.service_accounts):
            keys[key.parent].append(key)
        groups = {name: self._plan_group(name) for name in sorted(export.groups)}
        for user in sorted(export.users, key=lambda account: account.id):
            user_groups = {name: target for name, target in groups.items() if user.id in export.groups[name].members}
            if (disabled := [name for name in user_groups if not export.groups[name].enabled]) and user.enabled:
                why = f"MinIO refuses all members of the disabled group {join_first_few(disabled)}"
                self._plan.notes.append(f"user {user.id} is disabled, because {why}")
            enabled = user.enabled and not disabled
            self._plan_user(user.id, keys.pop(user.id), export.of_users.get(user.id, ()), user_groups, enabled=enabled)
        if self._root in keys:
            self._plan_policy(ROOT_POLICY, _EVERYTHING, is_used=True)
            self._plan_user(self._root, keys.pop(self._root), (ROOT_POLICY,), {}, enabled=True)
        for parent, orphans in sorted(keys.items()):
            why = f"{parent} is not one of MinIO's own users; if it is the root user, pass --root"
            self._plan.omissions.append(f"the keys {join_first_few([account.id for account in orphans])}: {why}")
        known = {account.id for account in export.users}
        outside = {*export.of_others, *export.of_groups.keys() - export.groups.keys(), *export.of_users.keys() - known}
        if outside:
            hint = "create roles for them with `dwctl role create`, or use `dwctl ldap attach`"
            self._plan.omissions.append(f"the rights of {join_first_few(sorted(outside))}, from LDAP or OIDC; {hint}")
        for what, names in self._narrowed.items():
            self._plan.add_risk(f"under {', '.join(names)}, {what}")
        if undated := sorted(key.id for key in export.service_accounts if not key.is_expiry_known):
            self._plan.omissions.append(
                f"any expiry of the keys {', '.join(undated)}, so they would never expire; "
                "upgrade MinIO to a release after 2024-04-18, and export again"
            )
        self._check_unexported_users()

    def _check_unexported_users(self) -> None:
        if self._root not in self._holders:
            self._plan.add_risk("MinIO's root password is not exported; if applications use it, import it as a key")
        self._plan.conflicts += [
            f"--keep-user: there is no user {name} here" for name in self._kept - self._users.keys()
        ]
        for name, user in self._users.items():
            key_names = {
                _sanitize_name("user", prefix + key.id) for key in user.keys for prefix in ("", RENAMED_PREFIX)
            }
            has_own_key = name in key_names and user.no_new_buckets
            is_moved = has_own_key or (ROOT_POLICY in user.policies and any(key.enabled for key in user.keys))
            if is_moved and user.enabled and ("user", name) not in self._claimed and name not in self._kept:
                self._plan.conflicts.append(f"user {name} is not in the export; disable it, {_keep_user_hint(name)}")

    def _plan_policy(self, name: str, policy: object, *, is_used: bool) -> None:
        plan, client, translated = self._plan, self._client, self._plan.translate_policy(policy)
        if translated.dropped and is_used:
            plan.notes.append(f"policy {name} loses {join_first_few(translated.dropped)}, which dwd does not have")
        if not translated.document:
            return
        if problem := translated.problem or plan.check("iam-policy", translated.document).problem:
            (plan.omissions if is_used else plan.notes).append(f"policy {name} cannot be honored: {problem}")
            self._lost_denials |= {name} if translated.denies else set()
            return
        if is_used:
            self._record_stricter_access(f"policy {name}", policy)
        target = self._reserve_name("policy", name)
        if (
            target in self._policies
            and self._policies[target].built_in
            and not self._has_same_policy(target, translated.document)
        ):
            target = self._reserve_name("policy", name, prefix=RENAMED_PREFIX)
        if target not in self._policies:
            request = client.iam_pb.PutIamPolicyRequest(name=target, document=translated.document)
            plan.add("policy", client.iam.PutIamPolicy, request)
        elif not self._has_same_policy(target, translated.document):
            plan.conflicts.append(f"policy {target} exists with another document; delete it, or make both the same")
        self._policy_names[name] = target
        self._by_user_name |= {name} if "aws:user" in translated.document else set()

    def _record_stricter_access(self, holder: str, policy: object) -> None:
        for what in dict.fromkeys(describe_stricter_access(json.dumps(policy))):
            self._narrowed[what].append(holder)

    def _has_same_policy(self, name: str, document: str) -> bool:
        client = self._client
        return is_same_policy(client.ask(client.iam.GetIamPolicy, client.iam_pb.IamName(name=name)).document, document)

    def _plan_group(self, name: str) -> str:
        plan, client, target = self._plan, self._client, self._reserve_name("group", name)
        wanted = self._map_policy_names(f"group {name}", self._get_group_policies(name))
        if not self._export.groups[name].enabled:
            plan.notes.append(f"group {name} is disabled, so its policies are not attached")
        if target not in self._groups:
            plan.add("group", client.iam.CreateIamGroup, client.iam_pb.IamGroup(name=target, policies=wanted))
        elif set(self._groups[target].policies) != set(wanted):
            plan.conflicts.append(f"group {target} exists with other policies; delete it, or make both the same")
        return target

    def _get_group_policies(self, name: str) -> tuple[str, ...]:
        return self._export.of_groups.get(name, ()) if self._export.groups[name].enabled else ()

    def _plan_user(
        self, name: str, keys: list[Key], policies: tuple[str, ...], groups: dict[str, str], *, enabled: bool
    ) -> None:
        plan, client, target = self._plan, self._client, self._choose_user_name(name, keys)
        if target in self._kept:
            missing = ", ".join(key.id for key in keys if key.id not in self._holders)
            plan.notes.append(f"user {target} is left as it is" + (f", without the keys {missing}" if missing else ""))
            return
        attached, existing = self._map_policy_names(f"user {name}", policies), self._users.get(target)
        if len(groups) > REFERENCES_MAX:
            plan.conflicts.append(f"user {name} is in over {REFERENCES_MAX} groups; merge some in MinIO")
        if existing is None:
            plan.add("user", client.stub.CreateUser, client.pb.CreateUserRequest(name=target, no_new_buckets=True))
            existing = client.pb.User(enabled=True, no_new_buckets=True)
        elif more := list(_list_extra_rights(existing, keys, attached, groups.values())):
            plan.conflicts.append(
                f"user {target} has {join_first_few(more)}, unlike the export; remove that, {_keep_user_hint(target)}"
            )
            return
        held = {*policies, *(policy_name for group in groups for policy_name in self._get_group_policies(group))}
        self._plan_user_status(name, target, existing, held, enabled=enabled)
        if not (existing.minio_compatible or existing.keys):
            plan.add("user setting", client.stub.SetUser, client.pb.SetUserRequest(name=target, minio_compatible=True))
        owns_buckets = not existing.minio_compatible and existing.keys
        ownership = "have full access to buckets that they create, and " if owns_buckets else ""
        plan.add_note_once(f"unlike in MinIO, users {ownership}may abort their own uploads")
        for policy in sorted(set(attached) - set(existing.policies)):
            plan.add("attachment", client.iam.AttachIamPolicy, client.iam_pb.IamAttachment(name=policy, users=[target]))
        for group in sorted(set(groups.values()) - set(existing.groups)):
            plan.add(
                "membership", client.iam.SetIamGroup, client.iam_pb.SetIamGroupRequest(name=group, add_users=[target])
            )
        for key in keys:
            limit = key.policy and limit_key_policy(key.policy, map(self._export.policies.get, held))
            self._plan_key(replace(key, policy=limit), target, is_renamed=target != name)

    def _choose_user_name(self, name: str, keys: list[Key]) -> str:
        """Chooses the user's name in dwd.

        If an administrator already has the name, a prefix is added, so that the migrated keys do not gain administrator
        rights.
        """
        target, holders = _sanitize_name("user", name), {self._holders.get(key.id) for key in keys}
        is_taken = target in self._users and self._users[target].admin and target not in holders | self._kept
        was_renamed = _sanitize_name("user", RENAMED_PREFIX + name) in holders
        return self._reserve_name("user", name, prefix=RENAMED_PREFIX if is_taken or was_renamed else "")

    def _plan_user_status(
        self, name: str, target: str, existing: admin_pb2.User, held: set[str], *, enabled: bool
    ) -> None:
        plan, client = self._plan, self._client
        is_renamed = target != name
        unsafe = sorted(held & self._lost_denials | (held & self._by_user_name if is_renamed else set()))
        if unsafe and enabled:
            advice = f"limit and enable it yourself, and pass --keep-user {target} from then on"
            plan.omissions.append(
                f"user {name} is disabled, because policy {join_first_few(unsafe)} would not limit it; {advice}"
            )
        elif enabled and not existing.enabled:
            plan.add_risk(f"user {target} is disabled here, and stays so")
        must_disable = existing.enabled and (not enabled or bool(unsafe))
        if must_disable or not existing.no_new_buckets:
            request = client.pb.SetUserRequest(
                name=target, enabled=False if must_disable else None, no_new_buckets=True
            )
            plan.add("user setting", client.stub.SetUser, request)

    def _plan_key(self, key: Key, user: str, *, is_renamed: bool) -> None:
        plan, client, holder = self._plan, self._client, self._holders.get(key.id)
        is_off = (not key.enabled and key.id != key.parent) or 0 < key.expires_unix_ms <= now_unix_ms() + 60_000
        if holder is not None:
            if holder != user:
                plan.conflicts.append(f"key {key.id} exists, and belongs to user {holder}; delete it")
            else:
                self._plan_existing_key(
                    key, next(stored for stored in self._users[user].keys if stored.id == key.id), is_off=is_off
                )
            return
        if is_off:
            plan.notes.append(f"key {key.id} is disabled or expired, and is left out")
            return
        translated = self._plan.translate_policy(key.policy or {})
        policy = translated.document
        problem = translated.problem or self._find_field_problem("key.id", key.id)
        if key.policy is not None and not problem:
            problem = plan.check("iam-policy", policy).problem if policy else "its policy allows nothing in S3"
            problem = problem or (
                "its policy depends on the user's name" if is_renamed and "aws:user" in policy else ""
            )
        if not problem and not (8 <= len(key.secret) <= 128 and key.secret.isprintable()):
            problem = "its secret must have 8 to 128 printable characters"
        if problem := problem or self._find_key_reuse_problem(key):
            plan.omissions.append(f"key {key.id}: {problem}")
            return
        if translated.dropped:
            plan.notes.append(f"key {key.id} loses {join_first_few(translated.dropped)}, which dwd does not have")
        self._record_stricter_access(f"key {key.id}", key.policy or {})
        request = client.pb.CreateAccessKeyRequest(
            user=user, id=key.id, secret=key.secret, expires_unix_ms=key.expires_unix_ms, policy=policy
        )
        plan.add("key", client.stub.CreateAccessKey, request)

    def _plan_existing_key(self, key: Key, stored: admin_pb2.AccessKey, *, is_off: bool) -> None:
        plan, client = self._plan, self._client
        if not stored.enabled:
            if not is_off:
                plan.add_risk(f"key {key.id} is disabled here, and stays so")
        elif is_off:
            plan.add("key setting", client.stub.SetAccessKey, client.pb.SetAccessKeyRequest(id=key.id, enabled=False))
        elif differing := self._find_key_difference(key, stored):
            advice = (
                f"replace it with a new key, and pass --keep-user {stored.user}"
                if self._has_regions
                else f"delete it with `dwctl key delete {key.id}`, and it is created again"
            )
            plan.conflicts.append(f"key {key.id} has another {differing} than in the export; {advice}")

    @cached_property
    def _has_regions(self) -> bool:
        client = self._client
        return bool(client.ask(client.regions.ListRegions, client.regions_pb.ListRegionsRequest()).regions)

    def _find_key_difference(self, key: Key, stored: admin_pb2.AccessKey) -> str:
        has_other_expiry = key.is_expiry_known and stored.expires_unix_ms != key.expires_unix_ms
        if has_other_expiry or not self._has_same_key_policy(stored, key.policy):
            return "policy or expiry"
        return "" if self._has_same_secret(key) else "secret"

    def _has_same_secret(self, key: Key) -> bool:
        request = self._client.iam_pb.VerifyAccessKeyRequest(id=key.id, secret=key.secret)
        return bool(self._client.ask(self._client.iam.VerifyAccessKey, request).matches)

    def _find_key_reuse_problem(self, key: Key) -> str:
        try:
            _ = self._has_same_secret(key)
        except AlreadyExists:
            return "it was deleted here, and regions cannot use an ID twice; give its application a new key"
        except NotFound as error:
            if error.fields.get("revoked"):
                if self._has_regions:
                    return "it was deleted here with this secret; give it a new secret in MinIO"
                self._plan.notes.append(f"key {key.id} was deleted here, and returns unless you delete it in MinIO too")
        return ""

    def _has_same_key_policy(self, key: admin_pb2.AccessKey, policy: object) -> bool:
        if policy is None or not key.has_policy:
            return policy is None and not key.has_policy
        stored = self._client.ask(self._client.iam.GetAccessKey, self._client.iam_pb.GetAccessKeyRequest(id=key.id))
        return is_same_policy(stored.policy, self._plan.translate_policy(policy).document or "{}")

    def _find_field_problem(self, field: str, value: str) -> str:
        client = self._client
        return client.ask(
            client.validation.TestField, client.validation_pb.TestFieldRequest(name=field, value=value.encode())
        ).message

    def _map_policy_names(self, holder: str, policies: Iterable[str]) -> list[str]:
        names = sorted({self._policy_names[policy] for policy in policies if policy in self._policy_names})
        if len(names) > REFERENCES_MAX:
            self._plan.conflicts.append(f"{holder} has over {REFERENCES_MAX} policies; merge some in MinIO")
        return names

    def _reserve_name(self, kind: str, name: str, *, prefix: str = "") -> str:
        """Converts a MinIO name to a name that dwd accepts, and reserves it. A collision is recorded as a conflict.

        Access key IDs do not change, so applications do not notice a renaming.
        """
        target = _sanitize_name(kind, prefix + name)
        if (first := self._claimed.setdefault((kind, target), name)) != name:
            self._plan.conflicts.append(f"{kind} {first} and {kind} {name} would both be {target}; rename one in MinIO")
        elif target != name:
            self._plan.notes.append(f"{kind} {name} is called {target}")
        return target


def _sanitize_name(kind: str, name: str) -> str:
    spelled, forbidden = (name.lower(), r"[^a-z0-9._@-]") if kind == "user" else (name, r"[^A-Za-z0-9._@+=-]")
    cleaned = re.sub(forbidden, "-", spelled)
    return (cleaned if cleaned[:1].isalnum() else f"minio{cleaned}")[: NAME_CHARACTERS_MAX if kind == "user" else 128]


def _list_extra_rights(
    user: admin_pb2.User, keys: list[Key], policies: list[str], groups: Iterable[str]
) -> Iterator[str]:
    """Yields the keys and rights that an existing dwd user has, but that the MinIO export does not give that user.

    If the user was already migrated, keys that were created in dwd are not reported.
    """
    exported = {key.id for key in keys}
    is_moved = any(key.id in exported for key in user.keys)
    others = (key.id for key in user.keys if key.enabled and key.id not in exported)
    yield from ["the rights of an administrator"] if user.admin else []
    yield from (f"key {name}" for name in others if not (is_moved and name.startswith(OWN_KEY_PREFIX)))
    yield from (f"policy {name}" for name in sorted(set(user.policies) - {*policies, OWN_BUCKETS}))
    yield from (f"group {name}" for name in sorted(set(user.groups) - set(groups)))
    yield from (f"role {name}" for name in user.roles)


def _keep_user_hint(user: str) -> str:
    return f"or pass --keep-user {user}"
