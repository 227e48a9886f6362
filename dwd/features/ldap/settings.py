"""Defines and validates the settings of a directory. This needs no LDAP library."""

import hashlib
import json
import re
import ssl
from collections.abc import Sequence

from dwd.api.admin.kinds.fields import Seconds
from dwd.api.admin.kinds.handler import Entry, InvalidField, Names
from dwd.api.admin.single_sign_on import RANKED_ROLES
from dwd.meta.core.control.iam.entities import Entity
from dwd.net.http.sockets import is_loopback
from dwd.net.http.tls import new_client_context

SERVERS_MAX, RULES_MAX, ROLE_RULES_MAX = 8, 1_000, 50
TEXT_CHARACTERS_MAX, SETTINGS_BYTES_MAX = 1_024, 200_000
SYNC_SECONDS_DEFAULT, SYNC_SECONDS_MAX = 60, 3_600
_SERVER = re.compile(r"(ldaps?)://([\w.-]{1,253}|\[[0-9a-fA-F:.]{2,45}\])(?::(\d{1,5}))?/?", re.ASCII)
_ATTRIBUTE = r"[A-Za-z][A-Za-z0-9-]{0,63}"
_RDN = rf' *{_ATTRIBUTE} *=(?:[^,+"\\<>;]|\\[ ,+"\\<>;=#]|\\[0-9a-fA-F]{{2}})+'
_DN = re.compile(rf"{_RDN}(?:[,+]{_RDN})*")


class LdapSettings(Entry):
    servers: tuple[str, ...]
    """ldaps://HOST[:PORT], or ldap://HOST[:PORT] for StartTLS. The first that answers is used."""
    bind_dn: str
    """The lookup account."""
    user_base: str
    group_base: str = ""
    """The default is user_base."""
    user_filter: str = ""
    """An LDAP filter that people must also match."""
    login_attribute: str = ""
    """The default is uid, or in Active Directory sAMAccountName and userPrincipalName."""
    authority: str = ""
    """CA certificates in PEM, if the system's do not cover the servers."""
    plaintext: bool = False
    """Whether ldap:// servers get passwords without TLS."""
    sync_seconds: Seconds = SYNC_SECONDS_DEFAULT
    """The pause between two checks of all people."""
    policies: Names = ()
    """Each has the form POLICY:DN, and attaches the policy to the members of that directory group."""
    groups: Names = ()
    """Each has the form GROUP:DN, and adds the members of that directory group to the dwd group."""

    def format_seen(self) -> str:
        """Returns the text whose SHA-256 an edit states. It never has the password."""
        return self.model_dump_json(include=set(LdapSettings.model_fields))

    def list_grants(self) -> list[tuple[Entity, str, str]]:
        """Returns the kind and name of each mapped policy and group, with the DN that it is mapped to."""
        rules = ((Entity.POLICY, self.policies), (Entity.GROUP, self.groups))
        return [(kind, *split_rule(rule)) for kind, texts in rules for rule in texts]

    def compute_fingerprint(self) -> str:
        """Returns a digest of the settings that decide who gets passwords, and who is believed."""
        trusted = self.model_dump(exclude={"policies", "groups", "sync_seconds"}, exclude_defaults=True)
        return hashlib.sha256(json.dumps(trusted, sort_keys=True).encode()).hexdigest()

    def may_keep_password(self, old: LdapSettings) -> bool:
        """Returns whether the stored password would go to the same servers, as safely as before."""
        return set(self.servers) <= set(old.servers) and (self.authority, self.plaintext) == (
            old.authority,
            old.plaintext,
        )

    def choose_transport(self, server: str) -> str:
        """Returns "TLS", "StartTLS" or "plaintext". Loopback addresses need no TLS, unless a CA is given."""
        scheme, host = _parse_server(server)
        is_local = host == "localhost" or is_loopback(host)
        if scheme == "ldaps":
            return "TLS"
        return "plaintext" if self.plaintext or (is_local and not self.authority) else "StartTLS"


def split_rule(rule: str) -> tuple[str, str]:
    name, _, dn = rule.partition(":")
    return name, dn


def check_settings(settings: LdapSettings, password: str) -> None:
    """Raises InvalidArgument."""
    _check_servers(settings)
    if not _is_text(settings.bind_dn):
        raise InvalidField("bind_dn", "the lookup account is missing or invalid", hint="give its DN")
    if not _is_text(password):
        hint = "pass --password-file, or add `secret` to the cluster file"
        raise InvalidField("secret", "the lookup account's password is missing or invalid", hint=hint)
    _check_dn("user_base", settings.user_base)
    _check_dn("group_base", settings.group_base or settings.user_base)
    if settings.user_filter and not _is_filter(settings.user_filter):
        hint = "write one filter in parentheses, such as (employeeType=staff); dwd adds the login name itself"
        raise InvalidField("user_filter", "the user filter is invalid", hint=hint)
    if settings.login_attribute and not re.fullmatch(_ATTRIBUTE, settings.login_attribute):
        raise InvalidField("login_attribute", "the login attribute is invalid", hint="name one, such as mail")
    if not 1 <= settings.sync_seconds <= SYNC_SECONDS_MAX:
        raise InvalidField("sync_seconds", "the sync interval must be between 1s and 1h", hint="try 60s")
    _check_rules("policies", settings.policies, RULES_MAX)
    _check_rules("groups", settings.groups, RULES_MAX)
    if len(settings.model_dump_json().encode()) > SETTINGS_BYTES_MAX:
        hint = "give only the directory's own CA, or map fewer groups"
        raise InvalidField("", f"the settings exceed {SETTINGS_BYTES_MAX} bytes", hint=hint)


def check_role_rules(rules: Sequence[str]) -> None:
    """Raises InvalidArgument."""
    _check_rules("rules", rules, ROLE_RULES_MAX)
    for role, _ in map(split_rule, rules):
        if role not in RANKED_ROLES:
            raise InvalidField("rules", f"unknown role {role!r:.64}", hint=f"use one of {', '.join(RANKED_ROLES)}")


def _check_servers(settings: LdapSettings) -> None:
    if not 0 < len(settings.servers) <= SERVERS_MAX:
        raise InvalidField("servers", f"a directory has 1 to {SERVERS_MAX} servers", hint="list them in order")
    transports = set(map(settings.choose_transport, settings.servers))
    if settings.plaintext and (settings.authority or "TLS" in transports):
        raise InvalidField("plaintext", "plaintext excludes ldaps:// and a CA", hint="turn it off: --no-plaintext")
    if settings.authority:
        try:
            new_client_context(settings.authority.encode())
        except ssl.SSLError, ValueError:
            raise InvalidField("authority", "the CA is not a certificate", hint="give it in PEM") from None


def _parse_server(server: str) -> tuple[str, str]:
    match = _SERVER.fullmatch(server)
    if match is None or not 0 < int(match[3] or 1) < 2**16:
        hint = "use ldaps://HOST[:PORT], or ldap://HOST[:PORT] for StartTLS"
        raise InvalidField("servers", "a server's address is invalid", hint=hint)
    return match[1], match[2].strip("[]")


def _check_rules(field: str, rules: Sequence[str], count_max: int) -> None:
    if len(rules) > count_max:
        raise InvalidField(field, f"at most {count_max} {field} can be mapped", hint="nest groups in the directory")
    for name, dn in map(split_rule, rules):
        if not (name and dn):
            raise InvalidField(field, f"invalid mapping {name or dn!r:.80}", hint="use the form NAME:DN")
        _check_dn(field, dn)


def _check_dn(field: str, dn: str) -> None:
    if not (_is_text(dn) and _DN.fullmatch(dn)):
        raise InvalidField(field, f"{dn!r:.80} is not a DN", hint="write it in full, like ou=staff,dc=example,dc=com")


def _is_filter(text: str) -> bool:
    """Returns whether the text is one expression in parentheses, without MinIO's placeholder for the login name."""
    depth = 0
    for index, character in enumerate(text, start=1):
        depth += {"(": 1, ")": -1}.get(character, 0)
        if depth <= 0:
            return index == len(text) and _is_text(text) and "=" in text[1:] and "%s" not in text
    return False


def _is_text(text: str) -> bool:
    return 0 < len(text) <= TEXT_CHARACTERS_MAX and text.isprintable()
