"""Looks up people and their groups over one connection.

A server hides what the lookup account may not read, so lost rights look like deleted entries. A directory that shows no
person at all, or no group with a member, therefore counts as unavailable.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, lru_cache
from uuid import UUID

from dwd.base.errors import Unavailable
from dwd.base.units import join_first_few
from dwd.features.ldap.accounts import (
    AD_ATTRIBUTES,
    ID_ATTRIBUTES,
    LDAP_ATTRIBUTES,
    Account,
    Values,
    parse_account,
    parse_id,
)
from dwd.features.ldap.connection import Connection, Truncated, build_rdn_filter, escape, normalize_dn
from dwd.features.ldap.groups import (
    DYNAMIC,
    NOT_A_GROUP,
    NOT_FOUND,
    REPLACED,
    MappedGroup,
    Memberships,
    Survey,
    compute_dn_key,
)
from dwd.features.ldap.store import LdapConfig
from dwd.meta.core.control.iam.entities import LDAP_USER_PREFIX

TERMS_MAX = 100
"""The number of alternatives in one filter. It is below the size limits that servers have by default."""
GROUPS_PER_PERSON_MAX, MEMBERSHIPS_MAX = 20_000, 5_000_000
OUTSIDERS_MAX = 200
"""How many members outside the group base are read to find out whether they are groups."""
Parents = Mapping[str, Sequence[str]]
"""The groups that directly contain each member. DNs are normalized, and a memberUid starts with a colon."""
_ACTIVE_DIRECTORY = b"1.2.840.113556.1.4.800"
_PASSWORD_POLICY = b"1.3.6.1.4.1.42.2.27.8.5.1"
_GROUP_CLASSES = {
    "groupOfNames": "member",
    "groupOfUniqueNames": "uniqueMember",
    "groupOfMembers": "member",
    "posixGroup": "memberUid",
    "group": "member",
}
"""The attribute in which each class of group lists its members."""


class DirectoryReader:
    """Methods block, and raise Unavailable."""

    def __init__(self, connection: Connection, config: LdapConfig, now_ms: int) -> None:
        self.connection, self.config, self._now_ms = connection, config, now_ms
        settings = config.settings
        connection.bind_lookup_account(config.password)
        self._root = (
            connection.read("", ["supportedCapabilities", "supportedControl", "objectClass", "vendorName"]) or {}
        )
        self.is_active_directory = _ACTIVE_DIRECTORY in self._root.get("supportedcapabilities", ())
        self._user_base, self._group_base = settings.user_base, settings.group_base or settings.user_base
        if self.is_active_directory:
            logins, people = ["sAMAccountName", "userPrincipalName"], "(objectCategory=person)(userAccountControl=*)"
            self._members, self._groups = ["member"], "(objectClass=group)"
        else:
            logins, people = ["uid"], f"({settings.login_attribute or 'uid'}=*)"
            self._members = ["member", "uniqueMember", "memberUid"]
            self._groups = _any_of(f"(objectClass={name})" for name in _GROUP_CLASSES)
        self.login_attributes = [settings.login_attribute] if settings.login_attribute else logins
        self._candidates = people + settings.user_filter
        self.id_attribute = "objectGUID" if self.is_active_directory else config.id_attribute or self._detect_id()
        self._people = f"({self.id_attribute}=*){self._candidates}"
        self._primary_groups: dict[bytes, list[str]] = {b"": []}
        self._seen_ids: dict[str, str] = {}
        """The ID of each group that a search has returned, by DN. A group without an ID has its DN instead."""
        self._outsiders: set[str] = set()
        """The members that `read_parents` has found outside both bases."""
        self._hidden: set[str] = set()
        """The groups whose members `read_parents` was not allowed to read."""

    def require_people(self) -> None:
        if self._shows_people_with(self.id_attribute):
            return
        message = f"the lookup account sees no people in {self._user_base} (check its rights and the user filter)"
        if self.connection.has_match(
            self._user_base, f"(&{self._candidates}{self._exclude_lookup_account(self.id_attribute)})"
        ):
            names = (
                self.id_attribute
                if self.is_active_directory or self.config.id_attribute
                else " or ".join(ID_ATTRIBUTES)
            )
            message = f"the people in {self._user_base} show no {names} (check the lookup account's rights)"
        raise Unavailable("ldap.unavailable", message)

    def shows_change_times(self) -> bool:
        return self.is_active_directory or self._shows_people_with(self.id_attribute, "(modifyTimestamp=*)")

    def require_groups(self) -> None:
        has_member = _any_of(f"({name}=*)" for name in self._members)
        if not self.connection.has_match(self._group_base, f"(&{self._groups}{has_member})"):
            message = f"the lookup account sees no group members in {self._group_base} (check its rights and the base)"
            raise Unavailable("ldap.unavailable", message)

    def find_by_login(self, login: str) -> list[Account]:
        return self._find_accounts([f"({name}={escape(login)})" for name in self.login_attributes])

    def find_by_user(self, users: Sequence[str]) -> dict[str, Account]:
        """Returns the accounts of those dwd users who are still in the directory."""
        terms = [self._build_id_term(user.removeprefix(LDAP_USER_PREFIX)) for user in users]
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
            new = self._search_groups(terms).keys() - groups
            groups |= new
            if len(groups) > GROUPS_PER_PERSON_MAX:
                raise Unavailable("ldap.unavailable", f"{account.dn} is in over {GROUPS_PER_PERSON_MAX} groups")
            terms = self._build_member_terms(new)
        if len(groups) <= 1:  # a primary group is visible even if members are not
            self.require_groups()
        return groups

    def select_mapped(self, groups: Iterable[str]) -> frozenset[str]:
        """Returns those of the groups that are mapped, as the settings spell them."""
        identities = {self._seen_ids.get(dn) or self.read_group(dn).id or dn for dn in groups}
        return self._build_memberships(
            dn for dn, group in self._located.items() if (group.id or group.dn) in identities
        )

    def find_memberships(self, account: Account) -> frozenset[str]:
        """Returns a person's mapped groups, even if the person has more groups than a search returns."""
        try:
            return self.select_mapped(self.search_groups(account))
        except Truncated:
            return self.resolve_mapped(account, self._parents)

    def survey_groups(self) -> Survey:
        return Survey(id_attribute="" if self.is_active_directory else self.id_attribute, groups=self._located)

    def read_group(self, dn: str) -> MappedGroup:
        """Describes the entry that has this DN now."""
        if not _is_below(normalize_dn(dn), self._group_base):
            return MappedGroup(
                problem=NOT_A_GROUP if self.connection.find(dn, ["1.1"], f"(&{self._people})") else NOT_FOUND
            )
        if entry := self.connection.find(dn, [self.id_attribute, "memberURL"], self._groups):
            return self._describe_group(*entry)
        if (values := self.connection.read(dn, ["memberURL"])) is None:
            return MappedGroup(problem=NOT_FOUND)
        return MappedGroup(problem=DYNAMIC if values.get("memberurl") else NOT_A_GROUP)

    def read_parents(self) -> Parents:
        """Reads the mapped groups and all groups nested in them. Its cost does not depend on other memberships."""
        self.require_groups()
        try:
            known, is_listed = _index_dns(dn for dn, _ in self.connection.search(self._group_base, self._groups)), True
        except Truncated:
            known, is_listed = {}, False
        parents, count = defaultdict[str, list[str]](list), 0
        level = _index_dns({group.dn for group in self._located.values() if group.dn})
        while level:
            new = {}
            for group, dns in level.items():
                if len(dns) > 1:
                    raise Unavailable(
                        "ldap.unavailable", f"the groups {dns[0]!a} and {dns[1]!a} look alike: rename one"
                    )
                for member, dn in self._read_members(dns[0]):
                    if dn and member not in parents and member not in self._mapped:
                        new[member] = dn
                    parents[member].append(group)
                    if (count := count + 1) > MEMBERSHIPS_MAX:
                        raise Unavailable("ldap.unavailable", f"the mapped groups have over {MEMBERSHIPS_MAX} members")
            inside = {member: dn for member, dn in new.items() if _is_below(member, self._group_base)}
            self._outsiders.update(
                new[member] for member in new.keys() - inside if not _is_below(member, self._user_base)
            )
            if not is_listed:
                known = _index_dns(self._search_groups(sorted(set(map(build_rdn_filter, inside.values())))))
            level = {member: known[member] for member in inside if member in known}
        return parents

    def list_incomplete_groups(self, parents: Parents) -> frozenset[str]:
        """Returns the mapped groups with members that are not read. Call `read_parents` on this reader first."""
        return self._walk_up(set(map(normalize_dn, [*self._hidden, *self._list_unread_groups(parents)])), parents)

    def list_blind_spots(self, parents: Parents) -> list[str]:
        """Returns which changes in the directory would go unnoticed. Call `read_parents` on this reader first."""
        spots = []
        if unread := self._list_unread_groups(parents):
            spots.append(
                f"nested groups that are dynamic or outside the group base do not count: {join_first_few(unread)}"
            )
        if len(self._outsiders) > OUTSIDERS_MAX:
            spots.append(
                f"over {OUTSIDERS_MAX} members are outside both bases, and may include groups (widen --group-base)"
            )
        if self._hidden:
            spots.append(f"the members of {join_first_few(sorted(self._hidden))} are hidden from the lookup account")
        if hidden := self._find_hidden_state():
            where = ", and do not use a global catalog's port" if self.is_active_directory else ""
            spots.append(f"{hidden} is hidden, so people may keep their keys (let the lookup account read it{where})")
        return spots

    def resolve_mapped(self, account: Account, parents: Parents) -> frozenset[str]:
        """Returns a person's mapped groups according to the result of `read_parents`."""
        new = {*map(normalize_dn, [account.dn, *self._find_primary_group(account)]), *map(":{}".format, account.uids)}
        return self._walk_up(new, parents)

    def _walk_up(self, new: set[str], parents: Parents) -> frozenset[str]:
        reached = set(new)
        while new := {group for member in new for group in parents.get(member, ())} - reached:
            reached |= new
        return self._build_memberships(dn for group in reached for dn in self._mapped.get(group, ()))

    @cached_property
    def _parents(self) -> Parents:
        return self.read_parents()

    @cached_property
    def _located(self) -> Mapping[str, MappedGroup]:
        """Finds each mapped group by its ID, or by its DN while it is not bound."""
        ids = {dn: self.config.group_ids.get(compute_dn_key(dn), "") for dn in sorted(self.config.list_mapped_groups())}
        terms = [self._build_id_term(uuid) for uuid in ids.values() if uuid]
        by_id, located = {group.id: group for group in self._search_groups(terms).values() if group.id}, {}
        for dn, uuid in ids.items():
            group = by_id.get(uuid) or self.read_group(dn)
            if uuid and group.dn and group.id != uuid:
                group = MappedGroup(problem=REPLACED)
            located[dn] = replace(group, has_moved=uuid in by_id and normalize_dn(group.dn) != normalize_dn(dn))
        return located

    @cached_property
    def _mapped(self) -> Mapping[str, list[str]]:
        """How the settings spell each mapped group, by its current normalized DN."""
        spellings = defaultdict(list)
        for dn, group in self._located.items():
            if group.dn:
                spellings[normalize_dn(group.dn)].append(dn)
        return spellings

    @cached_property
    def _unknown(self) -> frozenset[str]:
        return frozenset(
            dn for dn, group in self._located.items() if group.problem or compute_dn_key(dn) in self.config.incomplete
        )

    def _list_unread_groups(self, parents: Parents) -> list[str]:
        """Returns the nested groups that are dynamic, or outside the group base."""
        unread = [
            dn for dn in sorted(self._outsiders)[:OUTSIDERS_MAX] if self.connection.find(dn, ["1.1"], self._groups)
        ]
        queries = [(self._group_base, "(objectClass=groupOfURLs)")]
        if not _is_below(normalize_dn(self._user_base), self._group_base):
            queries.append((self._user_base, self._groups))
        for base, query in queries:
            with suppress(Truncated):
                others = ((dn, normalize_dn(dn)) for dn, _ in self.connection.search(base, query))
                unread += [
                    dn
                    for dn, key in others
                    if key in parents and (base == self._group_base or not _is_below(key, self._group_base))
                ]
        return unread

    def _build_memberships(self, dns: Iterable[str]) -> Memberships:
        memberships = Memberships(dns)
        memberships.unknown = self._unknown
        return memberships

    def _search_groups(self, terms: Sequence[str]) -> dict[str, MappedGroup]:
        """Returns the groups that match one of the terms, by DN."""
        attributes = [self.id_attribute, "memberURL"]
        groups = {
            dn: self._describe_group(dn, values)
            for query in _split_alternatives(terms)
            for dn, values in self.connection.search(self._group_base, f"(&{self._groups}{query})", attributes)
        }
        self._seen_ids |= {dn: group.id or dn for dn, group in groups.items()}
        return groups

    def _describe_group(self, dn: str, values: Values) -> MappedGroup:
        return MappedGroup(
            dn=dn, id=parse_id(values, self.id_attribute), problem=DYNAMIC if values.get("memberurl") else ""
        )

    def _build_id_term(self, text: str) -> str:
        uuid = UUID(text)
        spellings = {"objectGUID": escape(uuid.bytes_le), "nsUniqueId": uuid.bytes.hex("-", 4)}
        return f"({self.id_attribute}={spellings.get(self.id_attribute, uuid)})"

    def _detect_id(self) -> str:
        return next(filter(self._shows_people_with, ID_ATTRIBUTES), ID_ATTRIBUTES[0])

    def _shows_people_with(self, id_attribute: str, term: str = "") -> bool:
        others = self._exclude_lookup_account(id_attribute)
        return self.connection.has_match(self._user_base, f"(&({id_attribute}=*){self._candidates}{others}{term})")

    def _find_hidden_state(self) -> str:
        """Returns the attribute with which this kind of server ends accounts, if the lookup account cannot see it.

        A test of a hidden attribute is neither true nor false (RFC 4511, section 4.5.1.7).
        """
        root = self._root
        if self.is_active_directory:
            return "" if self._shows_people_with(self.id_attribute, "(accountExpires=*)") else "accountExpires"
        if b"389 Project" in root.get("vendorname", ()):
            name = "nsAccountLock"
        elif b"OpenLDAProotDSE" in root.get("objectclass", ()) and _PASSWORD_POLICY in root.get("supportedcontrol", ()):
            name = "pwdAccountLockedTime"
        else:
            return ""
        is_shown = any(self._shows_people_with(self.id_attribute, term) for term in (f"(!({name}=*))", f"({name}=*)"))
        return "" if is_shown else name

    def _exclude_lookup_account(self, attribute: str) -> str:
        """An account without rights can often still read its own entry."""
        name = self.config.settings.bind_dn
        if self.is_active_directory and "=" not in name:  # DOMAIN\name or name@domain
            short_name = name.rpartition("\\")[2].partition("@")[0]
            return f"(!(sAMAccountName={escape(short_name)}))"
        own = self.connection.read(name, [attribute]) or {}
        return "".join(f"(!({attribute}={escape(uuid)}))" for uuid in own.get(attribute.lower(), ()))

    def _find_accounts(self, terms: Sequence[str]) -> list[Account]:
        login = self.login_attributes[0]
        attributes = sorted(
            {login, self.id_attribute, *(AD_ATTRIBUTES if self.is_active_directory else LDAP_ATTRIBUTES)}
        )
        try:
            return [
                parse_account(dn, values, login, self._now_ms, self.id_attribute)
                for query in _split_alternatives(terms)
                for dn, values in self.connection.search(self._user_base, f"(&{query}{self._people})", attributes)
            ]
        except (ValueError, OverflowError):
            raise Unavailable("ldap.unavailable", f"an account has no readable {self.id_attribute}") from None

    def _find_primary_group(self, account: Account) -> list[str]:
        if (sid := account.primary_group_sid) not in self._primary_groups:
            self._primary_groups[sid] = list(self._search_groups([f"(objectSid={escape(sid)})"]))
        return self._primary_groups[sid]

    def _build_member_terms(self, dns: Iterable[str]) -> list[str]:
        return [f"({name}={escape(dn)})" for dn in dns for name in self._members if name != "memberUid"]

    def _hides_members(self, group: str) -> bool:
        """Judges a group that shows no members. Only an empty one passes a test for their absence.

        Active Directory treats a hidden attribute as absent.
        """
        if self.is_active_directory:
            return False
        classes = set(map(bytes.lower, (self.connection.read(group, ["objectClass"]) or {}).get("objectclass", ())))
        attributes = {attribute for name, attribute in _GROUP_CLASSES.items() if name.lower().encode() in classes}
        return not all(self.connection.find(group, ["1.1"], f"(!({name}=*))") for name in attributes)

    def _read_members(self, group: str) -> Iterator[tuple[str, str]]:
        """Yields each member as a key of `Parents`, with its DN if it has one.

        Active Directory returns a long list in parts, named like `member;range=0-1499`. The last ends in `*`.
        """
        attributes = self._members
        while attributes:
            entry, attributes = self.connection.read(group, attributes), []
            if entry is None:
                raise Unavailable("ldap.unavailable", f"the group {group!a} disappeared while it was read")
            if not any(entry.values()) and self._hides_members(group):
                self._hidden.add(group)
            for name, values in entry.items():
                for text in (value.decode(errors="replace") for value in values):
                    yield (f":{text}", "") if name == "memberuid" else (normalize_dn(text), text)
                if ";range=" in name and (last := name.rpartition("-")[2]).isdecimal():
                    attributes = [f"member;range={int(last) + 1}-*"]


def _index_dns(dns: Iterable[str]) -> dict[str, list[str]]:
    index = defaultdict(list)
    for dn in sorted(dns):
        index[normalize_dn(dn)].append(dn)
    return index


def _is_below(normalized: str, base: str) -> bool:
    return f",{normalized}".endswith(_build_suffix(base))


@lru_cache(maxsize=4)
def _build_suffix(base: str) -> str:
    return "," + normalize_dn(base)


def _any_of(terms: Iterable[str]) -> str:
    return f"(|{''.join(terms)})"


def _split_alternatives(terms: Sequence[str]) -> Iterator[str]:
    return (_any_of(terms[start : start + TERMS_MAX]) for start in range(0, len(terms), TERMS_MAX))
