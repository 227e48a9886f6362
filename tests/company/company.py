"""The events of a company's year. Each changes the cluster or the directory, and then the model.

Names end in the seed, so that many companies share a world. An event returns what it did, or None if it cannot happen.
"""

import json
import re
from dataclasses import replace
from itertools import count
from random import Random  # noqa: TID251 - it is seeded

from tests.company.checks import LINK_HOST
from tests.company.client import Client, command_lock, dwctl
from tests.company.model import (
    ACCOUNT,
    ATTACHED,
    BY_DEFAULT,
    ELSEWHERE,
    EVERYONE,
    HERE,
    HOME,
    KINDS,
    SHARED,
    Bucket,
    Credential,
    Identity,
    Link,
    Model,
    Rule,
)
from tests.support.daemons.directories import BASE, LOOKUP, WORD, group, group_dn, person, person_dn
from tests.support.daemons.harness import until

ARN = "arn:aws:iam::000000000000:"
ACTIONS = {"list": "ListBucket*", "read": "GetObject*", "write": "PutObject", "delete": "DeleteObject*"}
ON_OBJECTS = ("read", "write", "delete")
DWCTL, IAM, FILE = ROUTES = ("dwctl", "the IAM API", "a cluster file")
WITH_READERS = ("offer", "contract")
"""The files of the folder SHARED that get ACLs."""
WITH_ACLS = (
    "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerPreferred</ObjectOwnership></Rule></OwnershipControls>"
)


def write_policy(rules, *, of_bucket=False):
    statements = []
    for rule in rules:
        resources = [f"{rule.bucket}/{rule.folder}/*"] if rule.folder else [rule.bucket, f"{rule.bucket}/*"]
        statement = {
            "Effect": "Allow" if rule.allows else "Deny",
            "Action": "s3:*" if rule.kinds == KINDS else [f"s3:{ACTIONS[kind]}" for kind in rule.kinds],
            "Resource": [f"arn:aws:s3:::{resource}" for resource in resources],
        }
        if rule.network:
            statement["Condition"] = {"IpAddress": {"aws:SourceIp": rule.network}}
        if of_bucket:
            fixed = {EVERYONE: "*", ACCOUNT: f"{ARN}root"}.get(rule.principal)
            name = fixed or rule.principal.name
            statement["Principal"] = {"AWS": fixed or ARN + (name if "/" in name else f"user/{name}")}
        statements.append(statement)
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


class Company:
    """Its events happen in the region of `client`."""

    def __init__(self, seed, world):
        self.clients = {region: Client(region) for region in (world.eu, world.us)}
        self.client, self.random, self.model = self.clients[world.eu], Random(seed), Model()
        self._seed, self._world, self._slapd = seed, world, world.slapd
        self._operators, self._strangers, self._numbers = {}, [], count(1)
        self._logins, self._buckets = self._name("ann", "bob"), self._name("hr", "lab")
        self.folders = [SHARED, *self._logins]
        self._policies, self._holders = self._name("first", "second"), {}
        self._groups = [Identity(name, dn=group_dn(name)) for name in self._name("staff", "temps", "hr", "lab")]
        self._team, self._role = Identity(f"team-{seed}"), Identity(f"role/job-{seed}", exists=False)
        self._marker_session, self._is_before_upgrade = (), True

    def set_up(self):
        marker, (hr, lab) = f"marker-{self._seed}", self._buckets
        entries = [person(marker, fixed_id=False), *(group(entry.name, LOOKUP) for entry in self._groups)]
        self._slapd.apply("".join(entries))
        self._slapd.modify(self._groups[0].dn, "add", "member", person_dn(marker))
        staff = [Rule(True, ("read",), hr, SHARED), Rule(True, ON_OBJECTS, lab, HOME)]
        documents = (staff, [Rule(False, ON_OBJECTS, hr)], [Rule(True, KINDS, hr)], [Rule(True, KINDS, lab)])
        for entry, rules in zip(self._groups, documents, strict=True):
            self._create_policy(entry.name, rules)
            self._map(entry, "attach")
        self._marker_session = self._sign_in(marker)
        self.model.users.append(Identity(self._identify(self._marker_session), groups=self._groups[:1], login=marker))
        self._dwctl("group", "create", self._team.name)
        steps = [*map(self.remake_policy, self._policies), *map(self.remake_user, self._name("app", "etl"))]
        steps += [self.join(), self.join(), *map(self.remake_bucket, self._buckets), self.remake_role()]
        return "; ".join(filter(None, [*steps, self.set_bucket_policy(), self.set_object_acl(), self.share()]))

    def upgrade(self, plan):
        """Yields a difference for each of the company's users on whom the plan and the model disagree."""
        changed, self._is_before_upgrade = self.model.upgrade(), False
        for user in self._list_local() if plan else ():
            lines = [
                line for line in re.findall(r'"([^"]*_own-buckets[^"]*)"', plan) if re.search(rf"{user.name}\b", line)
            ]
            if [line.split()[0] for line in lines] != (
                ["keep" if user.own_buckets else "detach"] if user in changed else []
            ):
                yield f"upgrade plan: wrong about {user.name}: {lines}"

    def list_events(self):
        people = [self.join, self.join, self.move, self.move, self.leave, self.lock, self.move_group, self.remake_group]
        local = [self.remake_user, self.remake_user, self.switch_user, self.remake_policy, self.remake_role]
        grants = [self.attach, self.attach, self.change_team, self.set_bucket_policy, self.set_bucket_policy]
        buckets = [self.set_acl, self.set_object_acl, self.change_owner, self.restore_file]
        other = [self.issue, self.revoke, self.pass_login, self.share, self.share, self.unshare, self.revoke_operator]
        if not self._world.is_old:
            other.append(self.switch_own_buckets)
        if self._world.eu in self._world.serving:  # deleting a bucket needs all of its regions
            buckets += [self.remake_bucket, self.remake_bucket, self.restore_bucket]
        return [*people, *local, *grants, *buckets, *other]

    # The second site, before it joins.

    def open_branch(self):
        """Creates users in `us` with the names of a user, of an unrelated user, and of a deleted user in `eu`.

        Returns the first name, which the join merges.
        """
        same, unrelated = self.random.sample(self._list_local(), 2)
        self.remake_user(name := f"intern-{self._seed}")
        deleted = self.model.users[-1]
        for user, file in zip((same, deleted), WITH_READERS, strict=True):
            self.set_object_acl(user, file)
        self._delete_user(deleted)
        self.client, self._strangers = self.clients[self._world.us], [Identity(unrelated.name), Identity(name)]
        for user in (same, *self._strangers):
            self._dwctl("user", "create", user.name)
            self._create_key(user, DWCTL)
        return same.name

    def remove_strangers(self, refusal):
        """Deletes the users of `us` that a refused join has named. Any others must get nothing by their names."""
        for user in self._strangers:
            if re.search(rf"user/{user.name}\b", refusal):
                self._dwctl("user", "delete", user.name, "--yes")
                user.exists = False

    # The directory.

    def join(self):
        taken = {user.login for user in self._list_people()}
        if not (login := self._choose([login for login in self._logins if login not in taken])):
            return None
        groups = [self._groups[0], *self.random.sample(self._groups[1:], 2)]
        self._slapd.apply(person(login, fixed_id=False))
        for entry in groups:
            self._slapd.modify(entry.dn, "add", "member", person_dn(login))
        session = self._sign_in(login)
        user = Identity(self._identify(session), groups=groups, login=login)
        user.home = login if self._holders.setdefault(login, user) is user else ""
        self.model.users.append(user)
        self.model.credentials.append(Credential(user, session))
        self._create_key(user, DWCTL)
        return f"{login} joins {[entry.name for entry in groups]}"

    def move(self):
        if not (user := self._choose(self._list_people())):
            return None
        for entry in self.random.sample(self._groups, 2):
            verb = "add" if _toggle(user.groups, entry) else "delete"
            self._slapd.modify(entry.dn, verb, "member", person_dn(user.login))
        return self._await_sync(f"{user.login} moves to {[entry.name for entry in user.groups if entry.exists]}")

    def leave(self):
        if not (user := self._choose(self._list_people())):
            return None
        self._slapd.apply(f"dn: {person_dn(user.login)}\nchangetype: delete\n")
        for entry in user.groups:
            if entry.exists:
                self._slapd.modify(entry.dn, "delete", "member", person_dn(user.login))
        user.exists = False
        return self._await_sync(f"{user.login} leaves")

    def lock(self):
        if not (user := self._choose(self._list_people())):
            return None
        user.enabled = not user.enabled
        spelling = self.random.choice(["000001010000Z", "00000101000000Z"])
        self._slapd.modify(person_dn(user.login), "delete" if user.enabled else "add", "pwdAccountLockedTime", spelling)
        for credential in self.model.credentials:
            credential.ended |= credential.user is user and len(credential.secrets) == 3
        return self._await_sync(f"{user.login} is {'unlocked' if user.enabled else f'locked with {spelling}'}")

    def move_group(self):
        entry = self.random.choice(self._groups[1:])
        rdn, parent = f"cn={entry.name}-{self.random.getrandbits(32)}", self.random.choice([BASE, f"ou=other,{BASE}"])
        change = f"changetype: modrdn\nnewrdn: {rdn}\ndeleteoldrdn: 1\nnewsuperior: {parent}\n"
        with command_lock:
            self._slapd.apply(f"dn: {entry.dn}\n{change}")
        entry.dn = f"{rdn},{parent}"
        return self._await_sync(f"group {entry.name} becomes {entry.dn}")

    def remake_group(self):
        """Replaces a department's group. The new one gives nothing until it is mapped."""
        index, people = self.random.choice([2, 3]), self._list_people()
        old = self._groups[index]
        members = [person_dn(user.login) for user in people]
        with command_lock:
            self._slapd.apply(f"dn: {old.dn}\nchangetype: delete\n\n{group(old.name, LOOKUP, *members)}")
        old.exists, self._groups[index] = False, (new := Identity(old.name, dn=group_dn(old.name)))
        for user in people:
            user.groups.append(new)
        if self.random.random() < 0.5:
            self._map(old, "detach")
            self._map(new, "attach")
        return self._await_sync(f"group {old.name} is made again with everybody, and mapped to {new.policies}")

    def pass_login(self):
        if not (user := self._choose([user for user in self._list_people() if not user.home])):
            return None
        self._dwctl("user", "set", user.name, "--inherit-login")
        user.home, self._holders[user.login] = user.login, user
        return f"the new {user.login} inherits the login"

    # Users, keys, policies and roles.

    def remake_user(self, name=""):
        hidden = frozenset()
        if not name:
            owners = [bucket.owner for bucket in self.model.buckets.values()]
            if not (old := self._choose([user for user in self._list_local() if user not in owners])):
                return None
            for bucket in self._buckets:
                self._leave_in_trash(bucket)
            self._delete_user(old)
            name, hidden = old.name, frozenset(file for bucket in self.model.buckets.values() for file in bucket.trash)
        if (route := self.random.choice(ROUTES)) == DWCTL:
            self._dwctl("user", "create", name)
        elif route == IAM:
            self._call_iam("CreateUser", UserName=name)
        else:
            self._apply(users={name: {}})
        self.model.users.append(
            user := Identity(name, own_buckets="" if route == IAM else BY_DEFAULT, hidden_files=hidden)
        )
        self._create_key(user, route)
        return f"user {name} is made anew through {route}"

    def switch_user(self):
        user = self.random.choice(self._list_local())
        user.enabled = not user.enabled
        self._dwctl("user", *(["enable"] if user.enabled else ["disable", "--yes"]), user.name)
        return f"user {user.name} is {'enabled' if user.enabled else 'disabled'}"

    def issue(self):
        if not (user := self._choose([user for user in self.list_users() if user.is_active])):
            return None
        key = self._choose(self._list_keys(user))
        if key is None:
            self._create_key(user, DWCTL)
        elif self.random.random() < 0.5:
            token = self._dwctl("token", "create", "app", "--role=writer", f"--user={user.name}")
            self.model.credentials.append(Credential(user, (token["secret"],), region=self.client.region.name))
        elif user.login:
            self.model.credentials.append(Credential(user, self._sign_in(user.login)))
        else:
            session = self.client.call(key.secrets, "sts", "GetSessionToken")
            self.model.credentials.append(Credential(user, session, parent=key))
        return f"{user.login or user.name} gets another credential"

    def revoke(self):
        """Deletes a key. If a cluster file made it, the next key has the same ID."""
        user = self.random.choice(self._list_local())
        for key in self._list_keys(user):
            self._delete_key(key, self.random.choice([DWCTL, IAM]))
        self._create_key(user, route := self.random.choice(ROUTES))
        return f"the key of {user.name} is replaced through {route}"

    def remake_policy(self, name=""):
        if (name := name or self.random.choice(self._policies)) in self.model.policies:
            for holder in [*self._list_local(), self._team, self._role]:
                if name in holder.policies:
                    self._toggle_policy(holder, name)
            self._dwctl("policy", "delete", name, "--yes")
        rules = [self._draw_rule(self.random.choice(self._buckets)) for _ in range(3)]
        return f"policy {name} is made anew through {self._create_policy(name, rules)}: {write_policy(rules)}"

    def attach(self):
        holder = self.random.choice([*self._list_local(), self._team, self._role])
        self._toggle_policy(holder, self.random.choice(self._policies))
        return f"{holder.name} has the policies {holder.policies}"

    def switch_own_buckets(self):
        user = self.random.choice(self._list_local())
        user.own_buckets = "" if user.own_buckets else ATTACHED
        if self.random.random() < 0.5:
            self._dwctl("policy", "attach" if user.own_buckets else "detach", "_own-buckets", f"--user={user.name}")
        else:
            self._dwctl("user", "set", user.name, "--create-buckets" if user.own_buckets else "--no-create-buckets")
        return f"{user.name} {'gets' if user.own_buckets else 'loses'} _own-buckets"

    def change_team(self):
        user, team = self.random.choice(self._list_local()), self._team.name
        if (joins := _toggle(user.groups, self._team)) and not self._is_before_upgrade:
            user.replace_default_policy()
        if (route := self.random.choice(ROUTES)) == DWCTL:
            self._dwctl("group", "add" if joins else "remove", team, user.name)
        elif route == IAM:
            self._call_iam("AddUserToGroup" if joins else "RemoveUserFromGroup", GroupName=team, UserName=user.name)
        else:
            roles = [role.name.removeprefix("role/") for role in user.roles if role.exists]
            self._apply(
                users={user.name: {"policies": user.policies, "groups": [team] if joins else [], "roles": roles}}
            )
        return f"{user.name} {'joins' if joins else 'leaves'} {team} through {route}"

    def remake_role(self):
        name, user = self._role.name.removeprefix("role/"), self.random.choice(self._list_local())
        if self._role.exists:
            self._dwctl("role", "delete", name, "--yes")
        self._role.exists = False
        self._role = role = Identity(self._role.name, policies=[self.random.choice(self._policies)])
        self._dwctl("role", "create", name, f"--user={user.name}", f"--policy={role.policies[0]}")
        user.roles.append(role)
        for key in self._list_keys(user) if user.is_active else ():
            session = self.client.call(key.secrets, "sts", "AssumeRole", RoleArn=ARN + role.name, RoleSessionName="job")
            self.model.credentials.append(Credential(user, session, parent=key, role=role))
        return f"{role.name} is made anew for {user.name} with {role.policies}"

    # Buckets.

    def remake_bucket(self, name=""):
        if (name := name or self.random.choice(self._buckets)) in self.model.buckets:
            self._delete_bucket(name)
        creators = [user for user in self._list_people() if user.is_active and name in user.list_policies()]
        creators += [
            user for user in self._list_local() if user.enabled and user.own_buckets and not user.list_policies()
        ]
        owner = self.random.choice([*creators, None])
        is_granted, owner = owner is None, owner or self.random.choice(self._list_local())
        if not is_granted:
            self.client.require(self._list_keys(owner)[0].secrets, "PUT", f"/{name}")
        elif self.random.random() < 0.5:
            self._dwctl("bucket", "create", name, f"--owner={owner.name}")
        else:
            self._apply(buckets={name: {"owner": owner.name}})
        self.model.buckets[name] = Bucket(owner, is_granted)
        self._administer("DELETE", f"/{name}?publicAccessBlock=")
        for key in (*(f"{folder}/file" for folder in self.folders), *(f"{SHARED}/{file}" for file in WITH_READERS)):
            self._administer("PUT", f"/{name}/{key}", "text")
        return f"bucket {name} is made anew {'for' if is_granted else 'by'} {owner.login or owner.name}"

    def set_bucket_policy(self):
        name, rules = self.random.choice(self._buckets), []
        for rule in [self._draw_rule(name) for _ in range(3)]:
            principals = [*self.list_users(), *self._list_local(), self._role, EVERYONE if rule.allows else ACCOUNT]
            rules.append(replace(rule, principal=self.random.choice(principals)))
        document = write_policy(rules, of_bucket=True)
        if self.random.random() < 0.5:
            self._administer("PUT", f"/{name}?policy=", document)
        else:
            self._apply(buckets={name: {"policy": json.loads(document)}})
        self.model.buckets[name].rules = rules
        return f"bucket {name} gets the policy {document}"

    def set_acl(self):
        bucket = self.model.buckets[name := self.random.choice(self._buckets)]
        bucket.acl_writer = self.random.choice([user for user in self._list_local() if user is not bucket.owner])
        self._administer("PUT", f"/{name}?ownershipControls=", WITH_ACLS)
        self._administer("PUT", f"/{name}?acl=", "", {"x-amz-grant-write": f'id="{bucket.acl_writer.name}"'})
        return f"the ACL of {name} lets {bucket.acl_writer.name} write"

    def change_owner(self):
        bucket = self.model.buckets[name := self.random.choice(self._buckets)]
        owner = self.random.choice([user for user in self._list_local() if user is not bucket.owner])
        if self.random.random() < 0.5:
            self._dwctl("bucket", "set", name, f"--owner={owner.name}")
        else:
            self._apply(buckets={name: {"owner": owner.name}})
        bucket.acl_writer = owner if bucket.acl_writer is bucket.owner else bucket.acl_writer
        bucket.acl_readers = {
            file: owner if user is bucket.owner else user for file, user in bucket.acl_readers.items()
        }
        bucket.former_owners.add(bucket.owner.name)
        bucket.owner, bucket.is_granted = owner, True
        return f"bucket {name} passes to {owner.name}"

    def set_object_acl(self, reader=None, file=""):
        bucket = self.model.buckets[name := self.random.choice(self._buckets)]
        reader = reader or self.random.choice([user for user in self._list_local() if user is not bucket.owner])
        if reader.name in {bucket.owner.name, *bucket.former_owners}:
            return None
        if self._denies_account(name):
            return None
        file = file or self.random.choice(WITH_READERS)
        self._administer("PUT", f"/{name}?ownershipControls=", WITH_ACLS)
        self._administer("PUT", f"/{name}/{SHARED}/{file}?acl=", "", {"x-amz-grant-read": f'id="{reader.name}"'})
        bucket.acl_readers[file] = reader
        return f"the ACL of {name}/{SHARED}/{file} lets {reader.name} read"

    # The trash. What returns from it gives the rights that it gave before, to those who still exist.

    def restore_file(self):
        name = self.random.choice(self._buckets)
        if self._denies_account(name):
            return None
        key = f"{SHARED}/{self.random.choice(['file', *self.model.buckets[name].acl_readers])}"
        self._administer("DELETE", f"/{name}/{key}")
        meanwhile = self.remake_user()
        self._dwctl("trash", "restore", name, key, "--yes")
        return f"{name}/{key} returns from the trash; meanwhile: {meanwhile}"

    def restore_bucket(self):
        bucket = self.model.buckets[name := self.random.choice(self._buckets)]
        self._delete_bucket(name)
        self._dwctl("trash", "restore", name, "--yes")
        self._administer("DELETE", f"/{name}?publicAccessBlock=")
        bucket.rules, bucket.trash = [], {}
        return f"bucket {name} returns from the trash without its policy"

    # Links. An operator belongs to one region, and its links work in all.

    def share(self):
        name, region = self.random.choice(self._buckets), self.client.region
        owner = self.model.buckets[name].owner
        if not (owner.is_active and self.model.allows(owner, None, "read", name, SHARED)):
            return None
        if region not in self._operators:
            operator, folder = Identity(f"clerk-{self._seed}"), self._world.root / f"{self._seed}-{next(self._numbers)}"
            self._dwctl("operator", "add", operator.name, "--role=admin", f"--out={folder}")
            self._operators[region] = operator, str(folder / "cluster.json")
        operator, context = self._operators[region]
        options = f"--for={next(self._numbers) + 1}h", f"--endpoint=http://{LINK_HOST}"  # no two links are the same
        link = dwctl(context, "object", "share", name, f"{SHARED}/file", *options)
        (key,) = (key for key in self._list_keys(owner) if key.secrets[0] == link["access_key"])
        self.model.links.append(Link(link["link_id"], link["url"].partition(LINK_HOST)[2], name, key, operator))
        return f"{operator.name} shares the link {link['link_id']} to {name}"

    def unshare(self):
        if not (link := self._choose([link for link in self.model.links if not link.ended])):
            return None
        self._dwctl("object", "unshare", link.id)
        link.ended = True
        return f"the link {link.id} is revoked"

    def revoke_operator(self):
        if self.client.region not in self._operators:
            return None
        operator, _ = self._operators.pop(self.client.region)
        self._dwctl("operator", "revoke", operator.name, "--yes")
        operator.exists = False
        return f"the operator {operator.name} is revoked"

    def choose_console_key(self):
        return self._choose([key for user in self._list_local() for key in self._list_keys(user) if key.works])

    def list_users(self):
        return [*self._list_people(), *self._list_local()]

    def _list_people(self):
        return [user for user in self.model.users if user.exists and user.login in self._logins]

    def _list_local(self):
        return [user for user in self.model.users if user.exists and not user.login]

    def _list_keys(self, user):
        return [key for key in self.model.credentials if key.user is user and len(key.secrets) == 2 and not key.ended]

    def _name(self, *words):
        return [f"{word}-{self._seed}" for word in words]

    def _choose(self, options):
        return self.random.choice(options) if options else None

    def _draw_rule(self, bucket):
        allows, folder = self.random.random() < 0.7, self.random.choice(["", "", *self.folders])
        kinds = ("read", self.random.choice(["write", "delete"] if folder else ["write", "delete", "list"]))
        return Rule(allows, kinds, bucket, folder, self.random.choice(["", "", "", HERE, ELSEWHERE]) if allows else "")

    def _await_sync(self, description):
        """Waits for a check of the directory that began after the change, by also changing a marker's membership."""
        marker, staff = self.model.users[0], self._groups[0]
        is_staff = _toggle(marker.groups, staff)
        self._slapd.modify(staff.dn, "add" if is_staff else "delete", "member", person_dn(marker.login))
        until("the next check", lambda: (self.client.send(self._marker_session, "GET", "/")[0] == 200) == is_staff)
        return description

    def _map(self, entry, verb):
        self._dwctl("ldap", verb, group_dn(entry.name), f"--policy={entry.name}")
        entry.policies = [entry.name] if verb == "attach" else []

    def _sign_in(self, login):
        return self.client.call((), "sts", "AssumeRoleWithLDAPIdentity", LDAPUsername=login, LDAPPassword=WORD)

    def _identify(self, session):
        return re.search("<ID>([^<]+)", self.client.require(session, "GET", "/"))[1]

    def _create_key(self, user, route):
        if route == DWCTL:
            key = self._dwctl("key", "create", user.name)
            secrets = key["id"], key["secret"]
        elif route == IAM:
            secrets = self._call_iam("CreateAccessKey", UserName=user.name)
        else:
            secrets = f"key-of-{user.name}", self.random.randbytes(16).hex()
            self._apply(keys={secrets[0]: {"user": user.name, "secret": {"from_file": self._save("key", secrets[1])}}})
        self.model.credentials.append(Credential(user, secrets))

    def _delete_key(self, key, route):
        if route == DWCTL:
            self._dwctl("key", "delete", key.secrets[0], "--yes")
        else:
            self._call_iam("DeleteAccessKey", UserName=key.user.name, AccessKeyId=key.secrets[0])
        key.ended = True

    def _delete_user(self, user):
        if user.policies or user.groups or self.random.random() < 0.3:
            self._dwctl("user", "delete", user.name, "--yes")
        else:
            for key in self._list_keys(user):
                self._delete_key(key, IAM)
            self._call_iam("DeleteUser", UserName=user.name)
        user.exists = False

    def _create_policy(self, name, rules):
        if (route := self.random.choice(ROUTES)) == DWCTL:
            self._dwctl("policy", "set", name, self._save("json", write_policy(rules)))
        elif route == IAM:
            self._call_iam("CreatePolicy", PolicyName=name, PolicyDocument=write_policy(rules))
        else:
            self._apply(policies={name: {"document": write_policy(rules)}})
        self.model.policies[name] = rules
        return route

    def _toggle_policy(self, holder, policy):
        kind = {self._team: "Group", self._role: "Role"}.get(holder, "User")
        verb, name = "Attach" if _toggle(holder.policies, policy) else "Detach", holder.name.removeprefix("role/")
        if not self._is_before_upgrade:
            holder.replace_default_policy()
        if self.random.random() < 0.5:
            self._dwctl("policy", verb.lower(), policy, f"--{kind.lower()}={name}")
        else:
            self._call_iam(f"{verb}{kind}Policy", PolicyArn=f"{ARN}policy/{policy}", **{f"{kind}Name": name})

    def _delete_bucket(self, name):
        self._administer("DELETE", f"/{name}?policy=")
        for key in re.findall("<Key>([^<]+)", self._administer("GET", f"/{name}")):
            self._administer("DELETE", f"/{name}/{key}")
        self._administer("DELETE", f"/{name}")

    def _denies_account(self, bucket):
        """A Deny for the whole account binds the administrator too."""
        return any(rule.principal == ACCOUNT for rule in self.model.buckets[bucket].rules)

    def _leave_in_trash(self, bucket):
        if self._denies_account(bucket):
            return
        file = f"left-{next(self._numbers)}"
        self._administer("PUT", f"/{bucket}/{SHARED}/{file}", "text", {"x-amz-acl": "bucket-owner-full-control"})
        self._administer("DELETE", f"/{bucket}/{SHARED}/{file}")
        self.model.buckets[bucket].trash[file] = self.client.region.name

    def _dwctl(self, *words):
        return self.client.region.dwctl(*words)

    def _administer(self, *request):
        return self.client.require(self.client.admin, *request)

    def _call_iam(self, action, **parameters):
        return self.client.call(self._world.iam_key, "iam", action, **parameters)

    def _apply(self, **sections):
        self._dwctl("apply", "-f", self._save("yaml", json.dumps(sections)), "--yes")

    def _save(self, suffix, text):
        (path := self._world.root / f"{self._seed}.{suffix}").write_text(text)
        return str(path)


def _toggle(items, item):
    """Adds or removes the item, and returns whether it is there now."""
    (items.remove if item in items else items.append)(item)
    return item in items
