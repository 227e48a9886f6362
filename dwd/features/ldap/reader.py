"""Looks up people and their groups over one connection.

A server hides what the lookup account may not read, so lost rights look like deleted entries. A directory that shows no
person at all, or no group with a member, therefore counts as unavailable.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from uuid import UUID

from dwd.base.errors import Unavailable
from dwd.features.ldap.accounts import AD_ATTRIBUTES, LDAP_ATTRIBUTES, Account, Values, parse_account
from dwd.features.ldap.connection import Connection, escape, normalize_dn
from dwd.features.ldap.store import LdapConfig
from dwd.meta.core.control.iam.entities import LDAP_USER_PREFIX

TERMS_MAX = 100
"""The number of alternatives in one filter. It is below the size limits that servers have by default."""
GROUPS_PER_PERSON_MAX, MEMBERSHIPS_MAX = 20_000, 5_000_000
Parents = Mapping[str, Sequence[str]]
"""The groups that directly contain each member. DNs are normalized, and a memberUid starts with a colon."""
_ACTIVE_DIRECTORY = b"1.2.840.113556.1.4.800"
_GROUP_CLASSES = ("groupOfNames", "groupOfUniqueNames", "groupOfMembers", "posixGroup", "group")


class DirectoryReader:
    """Methods block, and raise Unavailable."""

    def __init__(self, connection: Connection, config: LdapConfig, now_ms: int) -> None:
        self.connection, self.config, self._now_ms = connection, config, now_ms
        settings = config.settings
        connection.bind_lookup_account(config.password)
        root = connection.read("", ["supportedCapabilities"]) or {}
        self.is_active_directory = _ACTIVE_DIRECTORY in root.get("supportedcapabilities", ())
        self._user_base, self._group_base = settings.user_base, settings.group_base or settings.user_base
        if self.is_active_directory:
            logins, people = ["sAMAccountName", "userPrincipalName"], "(objectCategory=person)(userAccountControl=*)"
            self._members, self._groups = ["member"], "(objectClass=group)"
        else:
            logins, people = ["uid"], f"(entryUUID=*)({settings.login_attribute or 'uid'}=*)"
            self._members = ["member", "uniqueMember", "memberUid"]
            self._groups = _any_of(f"(objectClass={name})" for name in _GROUP_CLASSES)
        self.login_attributes = [settings.login_attribute] if settings.login_attribute else logins
        self._people = people + settings.user_filter
        self._primary_groups: dict[bytes, list[str]] = {b"": []}
        self._ids: dict[str, Values | None] = {}

    def require_people(self) -> None:
        others = self._exclude_lookup_account()
        if not self.connection.has_match(self._user_base, f"(&{self._people}{others})"):
            message = f"the lookup account sees no people in {self._user_base} (check its rights and the user filter)"
            raise Unavailable("ldap.unavailable", message)

    def require_groups(self) -> None:
        has_member = _any_of(f"({name}=*)" for name in self._members)
        if not self.connection.has_match(self._group_base, f"(&{self._groups}{has_member})"):
            message = f"the lookup account sees no group members in {self._group_base} (check its rights and the base)"
            raise Unavailable("ldap.unavailable", message)

    def find_by_login(self, login: str) -> list[Account]:
        return self._find_accounts([f"({name}={escape(login)})" for name in self.login_attributes])

    def find_by_user(self, users: Sequence[str]) -> dict[str, Account]:
        """Returns the accounts of those dwd users who are still in the directory."""
        uuids = [UUID(user.removeprefix(LDAP_USER_PREFIX)) for user in users]
        is_guid = self.is_active_directory
        terms = [f"(objectGUID={escape(uuid.bytes_le)})" if is_guid else f"(entryUUID={uuid})" for uuid in uuids]
        accounts = {account.user: account for account in self._find_accounts(terms)}
        if len(accounts) < len(users):
            self.require_people()
        return accounts

    def check_password(self, account: Account, password: str) -> str:
        """Returns why the password is refused, or an empty string."""
        refusal = self.connection.try_bind(account.dn, password)
        self.connection.bind_lookup_account(self.config.password)
        return refusal

    def search_groups(self, account: Account) -> set[str]:
        """Returns the DNs of all of a person's groups, by searching upward one level at a time."""
        groups = set(self._find_primary_group(account))
        terms = self._build_member_terms([account.dn, *groups]) + [f"(memberUid={escape(uid)})" for uid in account.uids]
        while terms:
            queries = (f"(&{self._groups}{query})" for query in _split_alternatives(terms))
            new = {dn for query in queries for dn, _ in self.connection.search(self._group_base, query)} - groups
            groups |= new
            if len(groups) > GROUPS_PER_PERSON_MAX:
                raise Unavailable("ldap.unavailable", f"{account.dn} is in over {GROUPS_PER_PERSON_MAX} groups")
            terms = self._build_member_terms(new)
        if len(groups) <= 1:  # a primary group is visible even if members are not
            self.require_groups()
        return groups

    def select_mapped(self, groups: Iterable[str]) -> frozenset[str]:
        """Returns those of the groups that are mapped, as the settings spell them."""
        similar = ((dn, group) for group in groups for dn in self._mapped.get(normalize_dn(group), ()))
        return frozenset(dn for dn, group in similar if self._is_same_entry(dn, group))

    def list_missing_groups(self) -> list[str]:
        """Returns the mapped groups that do not exist, or are outside the group base."""
        suffix = "," + normalize_dn(self._group_base)
        return [
            dn
            for dn in sorted(self.config.list_mapped_groups())
            if not f",{normalize_dn(dn)}".endswith(suffix) or self.connection.read(dn, ["1.1"]) is None
        ]

    def read_parents(self) -> Parents:
        """Reads the mapped groups and all groups nested in them. Its cost does not depend on other memberships."""
        self.require_groups()
        unread = defaultdict[str, list[str]](list)
        for dn, _ in self.connection.search(self._group_base, self._groups):
            if (group := normalize_dn(dn)) not in self._mapped or self.select_mapped([dn]):
                unread[group].append(dn)
        parents, waiting, count = defaultdict[str, list[str]](list), list(self._mapped), 0
        while waiting:
            group = waiting.pop()
            if len(dns := unread.pop(group, [])) > 1:
                raise Unavailable("ldap.unavailable", f"the groups {dns[0]!a} and {dns[1]!a} look alike: rename one")
            for member in self._read_members(dns[0]) if dns else ():
                parents[member].append(group)
                if member in unread:
                    waiting.append(member)
                if (count := count + 1) > MEMBERSHIPS_MAX:
                    raise Unavailable("ldap.unavailable", f"the mapped groups have over {MEMBERSHIPS_MAX} members")
        return parents

    def resolve_mapped(self, account: Account, parents: Parents) -> frozenset[str]:
        """Returns a person's mapped groups according to the result of `read_parents`."""
        new = {*map(normalize_dn, [account.dn, *self._find_primary_group(account)]), *map(":{}".format, account.uids)}
        reached = set(new)
        while new := {group for member in new for group in parents.get(member, ())} - reached:
            reached |= new
        return frozenset(dn for group in reached for dn in self._mapped.get(group, ()))

    @cached_property
    def _mapped(self) -> Mapping[str, list[str]]:
        spellings = defaultdict(list)
        for dn in self.config.list_mapped_groups():
            spellings[normalize_dn(dn)].append(dn)
        return spellings

    def _is_same_entry(self, first: str, second: str) -> bool:
        """Asks the server, because each has its own rules for case and white space in names."""
        if first == second:
            return True
        for dn in {first, second} - self._ids.keys():
            self._ids[dn] = self.connection.read(dn, ["entryUUID", "objectGUID", "cn"])
        return self._ids[first] is not None and self._ids[first] == self._ids[second]

    def _exclude_lookup_account(self) -> str:
        """An account without rights can often still read its own entry."""
        name, attribute = self.config.settings.bind_dn, "objectGUID" if self.is_active_directory else "entryUUID"
        if self.is_active_directory and "=" not in name:  # DOMAIN\name or name@domain
            short_name = name.rpartition("\\")[2].partition("@")[0]
            return f"(!(sAMAccountName={escape(short_name)}))"
        own = self.connection.read(name, [attribute]) or {}
        return "".join(f"(!({attribute}={escape(uuid)}))" for uuid in own.get(attribute.lower(), ()))

    def _find_accounts(self, terms: Sequence[str]) -> list[Account]:
        login = self.login_attributes[0]
        attributes = [login, *(AD_ATTRIBUTES if self.is_active_directory else LDAP_ATTRIBUTES)]
        try:
            return [
                parse_account(dn, values, login, self._now_ms)
                for query in _split_alternatives(terms)
                for dn, values in self.connection.search(self._user_base, f"(&{query}{self._people})", attributes)
            ]
        except (ValueError, OverflowError):
            raise Unavailable("ldap.unavailable", "an account has no readable entryUUID or objectGUID") from None

    def _find_primary_group(self, account: Account) -> list[str]:
        if (sid := account.primary_group_sid) not in self._primary_groups:
            entries = self.connection.search(self._group_base, f"(objectSid={escape(sid)})")
            self._primary_groups[sid] = [dn for dn, _ in entries]
        return self._primary_groups[sid]

    def _build_member_terms(self, dns: Iterable[str]) -> list[str]:
        return [f"({name}={escape(dn)})" for dn in dns for name in self._members if name != "memberUid"]

    def _read_members(self, group: str) -> Iterator[str]:
        """Active Directory returns a long list in parts, named like `member;range=0-1499`. The last ends in `*`."""
        attributes = self._members
        while attributes:
            entry, attributes = self.connection.read(group, attributes) or {}, []
            for name, values in entry.items():
                members = (value.decode(errors="replace") for value in values)
                yield from map(":{}".format if name == "memberuid" else normalize_dn, members)
                if ";range=" in name and (last := name.rpartition("-")[2]).isdecimal():
                    attributes = [f"member;range={int(last) + 1}-*"]


def _any_of(terms: Iterable[str]) -> str:
    return f"(|{''.join(terms)})"


def _split_alternatives(terms: Sequence[str]) -> Iterator[str]:
    return (_any_of(terms[start : start + TERMS_MAX]) for start in range(0, len(terms), TERMS_MAX))
