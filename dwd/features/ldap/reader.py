"""Looks up people and their groups over one connection.

A server hides what the lookup account may not read, so lost rights look like deleted entries. A directory that shows no
person at all, or no group with a member, therefore counts as unavailable. A person whose entry is visible but whose
state is not may have been disabled, and is refused.
"""

import re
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
    AD_STATE_ATTRIBUTES,
    HIDDEN_STATE,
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
_SECURITY_ENABLED = 0x8000_0000
"""The bit of `groupType` without which Active Directory gives no rights through a group."""
_ALL_USERS = ("S-1-1-0", "S-1-5-11", "S-1-5-15")
"""The SIDs of Everyone, Authenticated Users and This Organization."""
_ACTIVE_DIRECTORY = b"1.2.840.113556.1.4.800"
_PASSWORD_POLICY = b"1.3.6.1.4.1.42.2.27.8.5.1"
_ROOT_ATTRIBUTES = (
    *("supportedCapabilities", "supportedControl", "objectClass", "vendorName"),
    *("defaultNamingContext", "configurationNamingContext"),
)
_GROUP_CLASSES = {
    "groupOfNames": "member",
    "groupOfUniqueNames": "uniqueMember",
    "groupOfMembers": "member",
    "posixGroup": "memberUid",
    "group": "member",
}
"""The attribute in which each class of group lists its members."""


class Parents(dict[str, list[str]]):
    """The groups that directly contain each member. DNs are normalized, and a memberUid starts with a colon."""

    distribution_groups: frozenset[str] = frozenset()


class DirectoryReader:
    """Methods block, and raise Unavailable."""

    def __init__(self, connection: Connection, config: LdapConfig, now_ms: int) -> None:
        self.connection, self.config, self._now_ms = connection, config, now_ms
        settings = config.settings
        connection.bind_lookup_account(config.password)
        self._root = connection.read("", _ROOT_ATTRIBUTES) or {}
        self.is_active_directory = _ACTIVE_DIRECTORY in self._root.get("supportedcapabilities", ())
        self._user_base, self._group_base = settings.user_base, settings.group_base or settings.user_base
        if self.is_active_directory:
            logins, people = ["sAMAccountName", "userPrincipalName"], "(objectCategory=person)(objectClass=user)"
            self._members, self._groups = ["member"], "(objectClass=group)"
        else:
            logins, people = ["uid"], f"({settings.login_attribute or 'uid'}=*)"
            self._members = ["member", "uniqueMember", "memberUid"]
            self._groups = _any_of(f"(objectClass={name})" for name in _GROUP_CLASSES)
        self.login_attributes = [settings.login_attribute] if settings.login_attribute else logins
        self._candidates = people + settings.user_filter
        self.id_attribute = "objectGUID" if self.is_active_directory else config.id_attribute or self._detect_id()
        self._people = f"({self.id_attribute}=*){self._candidates}"
        self._group_attributes = [self.id_attribute, "memberURL", *(["groupType"] if self.is_active_directory else [])]
        self._domain = self._read_root("defaultnamingcontext") if self.is_active_directory else ""
        """The DN of the server's Active Directory domain."""
        self._all_users = [
            f"cn={sid},cn=ForeignSecurityPrincipals,{self._domain}" for sid in _ALL_USERS if self._domain
        ]
        self._distribution_groups: set[str] = set()
        """The normalized DNs of the distribution groups that this reader has seen."""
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
        accounts = self._find_accounts([f"({name}={escape(login)})" for name in self.login_attributes])
        if accounts or not (name := self._strip_domain(login)):
            return accounts
        found = self._find_accounts([f"(sAMAccountName={escape(name)})"])
        return [account for account in found if _name_domain(account.dn) == _name_domain(self._domain)]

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

    def search_groups(self, account: Account) -> tuple[set[str], set[str]]:
        """Returns the DNs of the groups that give a person rights, and of those that only bind them by a Deny."""
        groups = set(self._find_primary_group(account))
        terms = self._build_member_terms([account.dn, *groups]) + [f"(memberUid={escape(uid)})" for uid in account.uids]
        reached = self._search_upward(account, terms, groups, through_lists=False)
        if len(reached) <= 1:  # a primary group is visible even if members are not
            self.require_groups()
        lists = {dn for dn in reached if normalize_dn(dn) in self._distribution_groups}
        groups, terms = reached - lists, self._build_member_terms([*lists, *self._all_users])
        return groups, self._search_upward(account, terms, reached, through_lists=True) - groups

    def select_mapped(self, groups: Iterable[str], deny_only: Iterable[str] = ()) -> frozenset[str]:
        """Returns those of the groups that are mapped, as the settings spell them."""

        def select(dns: Iterable[str]) -> list[str]:
            identities = {self._seen_ids.get(dn) or self.read_group(dn).id or dn for dn in dns}
            return [dn for dn, group in self._located.items() if (group.id or group.dn) in identities]

        return self._build_memberships(select(groups), select(deny_only))

    def find_memberships(self, account: Account) -> frozenset[str]:
        """Returns a person's mapped groups, even if the person has more groups than a search returns."""
        try:
            return self.select_mapped(*self.search_groups(account))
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
        if entry := self.connection.find(dn, self._group_attributes, self._groups):
            return self._describe_group(*entry)
        if (values := self.connection.read(dn, ["memberURL"])) is None:
            return MappedGroup(problem=NOT_FOUND)
        return MappedGroup(problem=DYNAMIC if values.get("memberurl") else NOT_A_GROUP)

    def read_parents(self) -> Parents:
        """Reads the mapped groups and all groups nested in them. Its cost does not depend on other memberships."""
        self.require_groups()
        try:
            known, is_listed = _index_dns(self._list_groups()), True
        except Truncated:
            known, is_listed = {}, False
        parents, count = Parents(), 0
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
                    parents.setdefault(member, []).append(group)
                    if (count := count + 1) > MEMBERSHIPS_MAX:
                        raise Unavailable("ldap.unavailable", f"the mapped groups have over {MEMBERSHIPS_MAX} members")
            inside = {member: dn for member, dn in new.items() if _is_below(member, self._group_base)}
            self._outsiders.update(
                new[member] for member in new.keys() - inside if not _is_below(member, self._user_base)
            )
            if not is_listed:
                known = _index_dns(self._search_groups(sorted(set(map(build_rdn_filter, inside.values())))))
            level = {member: known[member] for member in inside if member in known}
        parents.distribution_groups = frozenset(self._distribution_groups)
        return parents

    def list_incomplete_groups(self, parents: Parents) -> frozenset[str]:
        """Returns the mapped groups with members that are not read. Call `read_parents` on this reader first."""
        unread = set(map(normalize_dn, [*self._hidden, *self._list_unread_groups(parents)]))
        return frozenset(self._list_spellings(_walk_up(unread, parents)))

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
        if holders := [group for dn in self._all_users for group in parents.get(normalize_dn(dn), ())]:
            spots.append(
                f"members such as Authenticated Users get only the Deny of {join_first_few(sorted(set(holders)))} "
                "(add Domain Users instead)"
            )
        return [*spots, *filter(None, [self.explain_hidden_state()])]

    def explain_hidden_state(self) -> str:
        """Returns why the state of every account is unknown, or an empty string."""
        tests = self._state_tests.items()
        if not (
            hidden := next((name for name, test in tests if not self._shows_people_with(self.id_attribute, test)), "")
        ):
            return ""
        where = ", and do not use a global catalog's port" if self.is_active_directory else ""
        return f"{hidden} is hidden, so nobody gets access (let the lookup account read it{where})"

    def resolve_mapped(self, account: Account, parents: Parents) -> frozenset[str]:
        """Returns a person's mapped groups according to the result of `read_parents`."""
        new = {*map(normalize_dn, [account.dn, *self._find_primary_group(account)]), *map(":{}".format, account.uids)}
        groups = _walk_up(new, parents, parents.distribution_groups)
        if not self.is_active_directory:
            return self._build_memberships(self._list_spellings(groups), ())
        others = _walk_up(new.union(map(normalize_dn, self._all_users)), parents) - groups
        return self._build_memberships(self._list_spellings(groups), self._list_spellings(others))

    def _list_spellings(self, groups: Iterable[str]) -> list[str]:
        return [dn for group in groups for dn in self._mapped.get(group, ())]

    def _search_upward(self, account: Account, terms: list[str], known: set[str], *, through_lists: bool) -> set[str]:
        """Returns `known`, the groups that match the terms, and those above them. It searches one level at a time."""
        groups = set(known)
        while terms:
            new = {dn: group for dn, group in self._search_groups(terms).items() if dn not in groups}
            groups.update(new)
            if len(groups) > GROUPS_PER_PERSON_MAX:
                raise Unavailable("ldap.unavailable", f"{account.dn} is in over {GROUPS_PER_PERSON_MAX} groups")
            terms = self._build_member_terms(dn for dn in new if through_lists or not new[dn].is_distribution)
        return groups

    def _list_groups(self) -> list[str]:
        """Returns the DNs of all groups, and notes the distribution groups. Raises Truncated."""
        attribute = "groupType" if self.is_active_directory else "1.1"
        entries = self.connection.search(self._group_base, self._groups, [attribute])
        return [self._describe_group(dn, values).dn for dn, values in entries]

    def _read_root(self, attribute: str) -> str:
        return min(self._root.get(attribute, ()), default=b"").decode(errors="replace")

    def _strip_domain(self, login: str) -> str:
        r"""Returns the name in DOMAIN\name or name@domain if that is this server's domain, or an empty string."""
        if not self._domain or self.config.settings.login_attribute:
            return ""
        short_domain, _, name = login.rpartition("\\")
        if short_domain:
            query = f"(&(nETBIOSName={escape(short_domain)})(nCName={escape(self._domain)}))"
            is_own = self.connection.has_match(f"cn=Partitions,{self._read_root('configurationnamingcontext')}", query)
            return name if is_own else ""
        name, _, domain = login.rpartition("@")
        return name if domain.lower() == _name_domain(self._domain) else ""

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

    def _build_memberships(self, dns: Iterable[str], deny_only: Iterable[str]) -> Memberships:
        memberships = Memberships(dns)
        memberships.unknown, memberships.deny_only = self._unknown, frozenset(deny_only)
        return memberships

    def _search_groups(self, terms: Sequence[str]) -> dict[str, MappedGroup]:
        """Returns the groups that match one of the terms, by DN."""
        attributes = self._group_attributes
        groups = {
            dn: self._describe_group(dn, values)
            for query in _split_alternatives(terms)
            for dn, values in self.connection.search(self._group_base, f"(&{self._groups}{query})", attributes)
        }
        self._seen_ids |= {dn: group.id or dn for dn, group in groups.items()}
        return groups

    def _describe_group(self, dn: str, values: Values) -> MappedGroup:
        """Interprets a group's entry. In a domain, a group that hides its type counts as a distribution group."""
        is_distribution = self.is_active_directory and not any(
            int(flags) & _SECURITY_ENABLED for flags in values.get("grouptype", ())
        )
        if is_distribution:
            self._distribution_groups.add(normalize_dn(dn))
        return MappedGroup(
            dn=dn,
            id=parse_id(values, self.id_attribute),
            problem=DYNAMIC if values.get("memberurl") else "",
            is_distribution=is_distribution,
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

    @cached_property
    def _state_tests(self) -> Mapping[str, str]:
        """For each attribute with which this kind of server ends accounts, a filter for the entries that show it.

        A test of a hidden attribute is neither true nor false (RFC 4511, section 4.5.1.7).
        """
        root = self._root
        if self.is_active_directory:
            return {name: f"({name}=*)" for name in AD_STATE_ATTRIBUTES}
        if b"389 Project" in root.get("vendorname", ()):
            name = "nsAccountLock"
        elif b"OpenLDAProotDSE" in root.get("objectclass", ()) and _PASSWORD_POLICY in root.get("supportedcontrol", ()):
            name = "pwdAccountLockedTime"
        else:
            return {}
        return {name: f"(|(!({name}=*))({name}=*))"}

    def _exclude_lookup_account(self, attribute: str) -> str:
        """An account without rights can often still read its own entry."""
        name = self.config.settings.bind_dn
        if self.is_active_directory and "=" not in name:  # DOMAIN\name or name@domain
            short_name = name.rpartition("\\")[2].partition("@")[0]
            return f"(!(sAMAccountName={escape(short_name)}))"
        own = self.connection.read(name, [attribute]) or {}
        return "".join(f"(!({attribute}={escape(uuid)}))" for uuid in own.get(attribute.lower(), ()))

    def _find_accounts(self, terms: Sequence[str]) -> list[Account]:
        """Returns the matching accounts. Those that hide their state are refused."""
        accounts = self._search_accounts(terms, "")
        if not (accounts and self._state_tests):
            return accounts
        shown = {account.user: account for account in self._search_accounts(terms, "".join(self._state_tests.values()))}
        return [
            shown.get(account.user) or replace(account, refusal=account.refusal or HIDDEN_STATE) for account in accounts
        ]

    def _search_accounts(self, terms: Sequence[str], condition: str) -> list[Account]:
        login = self.login_attributes[0]
        attributes = sorted(
            {login, self.id_attribute, *(AD_ATTRIBUTES if self.is_active_directory else LDAP_ATTRIBUTES)}
        )
        try:
            return [
                parse_account(dn, values, login, self._now_ms, self.id_attribute)
                for query in _split_alternatives(terms)
                for dn, values in self.connection.search(
                    self._user_base, f"(&{query}{self._people}{condition})", attributes
                )
            ]
        except ValueError, OverflowError:
            raise Unavailable("ldap.unavailable", f"an account has no readable {self.id_attribute}") from None

    def _find_primary_group(self, account: Account) -> list[str]:
        if (sid := account.primary_group_sid) not in self._primary_groups:
            self._primary_groups[sid] = list(self._search_groups([f"(objectSid={escape(sid)})"]))
        return self._primary_groups[sid]

    def _build_member_terms(self, dns: Iterable[str]) -> list[str]:
        return [f"({name}={escape(dn)})" for dn in dns for name in self._members if name != "memberUid"]

    def _hides_members(self, group: str) -> bool:
        """Judges a group that shows no members. Only an empty one passes a test for their absence.

        Active Directory treats a hidden attribute as absent, but its members still name the group in `memberOf`.
        """
        if self.is_active_directory:
            query = f"(memberOf={escape(group)})"
            return any(self.connection.has_match(base, query) for base in {self._user_base, self._group_base})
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


def _walk_up(members: set[str], parents: Parents, skipped: frozenset[str] = frozenset()) -> set[str]:
    """Returns the members, and all groups that contain them on a path without a `skipped` group."""
    reached, new = set(members), members
    while new := {group for member in new for group in parents.get(member, ())} - reached - skipped:
        reached |= new
    return reached


def _name_domain(dn: str) -> str:
    """Returns the DNS name of the domain that a DN is in."""
    match = re.search(r"(?:,dc='[^']*')+$", f",{normalize_dn(dn)}")
    return ".".join(re.findall(r"'([^']*)'", match[0])) if match else ""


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
