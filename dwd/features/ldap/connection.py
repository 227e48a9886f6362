"""A blocking connection to one LDAP server. This is the only module that imports python-ldap.

Invariant: a search returns its complete result or raises. Referrals are never followed, because that would send a
password to a server that nobody configured.
"""

import os
import ssl
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from dwd.base.errors import Unavailable
from dwd.features.ldap.accounts import Values
from dwd.features.ldap.settings import LdapSettings
from dwd.features.ldap.transport import HandshakeFailed, open_socket
from dwd.runtime import portable

try:
    import ldap
    import ldap.controls
    import ldap.controls.ppolicy
    import ldap.dn
except ImportError:
    ldap = None

CONNECT_SECONDS, SEARCH_SECONDS = 3, 10
PAGE_ENTRIES, ENTRIES_MAX = 500, 500_000
_HINTS = {
    "SERVER_DOWN": "check the address, and whether the port expects TLS",
    "INVALID_CREDENTIALS": "check the lookup account and its password",
    "INSUFFICIENT_ACCESS": "check the lookup account's rights",
    "NO_SUCH_OBJECT": "check the bases, and the lookup account's rights",
    "SIZELIMIT_EXCEEDED": "the result was truncated: raise the lookup account's size limit",
    "REFERRAL": "referrals are not followed: name a server that holds the bases",
    "STRONG_AUTH_REQUIRED": "the server requires TLS",
}


class Truncated(Unavailable):
    """A search exceeded one of the server's limits. A narrower one may succeed."""


def is_installed() -> bool:
    return ldap is not None


def escape(value: str | bytes) -> str:
    """Escapes every byte of a value for a search filter, as RFC 4515 allows."""
    raw = value.encode() if isinstance(value, str) else value
    return "\\" + raw.hex("\\") if raw else ""


def normalize_dn(dn: str) -> str:
    """Returns a form that is the same however a DN is capitalized, spaced and escaped."""
    try:
        rdns = ldap.dn.str2dn(dn)
    except ldap.LDAPError, ValueError, TypeError:
        return dn
    return ",".join(
        "+".join(sorted(f"{name}={' '.join(value.split())!r}".lower() for name, value, _ in rdn)) for rdn in rdns
    )


def build_rdn_filter(dn: str) -> str:
    """Returns a filter that the entry with this DN matches, and few others. It is empty for an invalid DN."""
    try:
        name, value, _ = ldap.dn.str2dn(dn)[0][0]
    except ldap.LDAPError, ValueError, TypeError, IndexError:
        return ""
    return f"({name}={escape(value)})"


class Connection:
    """Methods raise Unavailable. `is_abandoned` tells long searches that nobody waits for them any more."""

    def __init__(self, settings: LdapSettings, server: str, is_abandoned: Callable[[], bool]) -> None:
        self.server, self._settings, self._is_abandoned = server, settings, is_abandoned
        self._tls_failure = ""
        with _translate_errors("connecting"):
            if settings.choose_transport(server) in {"TLS", "StartTLS"} and _has_stricter_tls_rules():
                self._tls_failure = "the server is down, or its certificate fails the checks that ldap.conf demands"
                self._ldap = ldap.initialize(server)
            else:
                try:
                    with open_socket(settings, server, CONNECT_SECONDS) as opened:
                        self._ldap = ldap.initialize(server.replace("ldaps:", "ldap:", 1), fileno=opened.fileno())
                        opened.detach()  # libldap closes it
                except HandshakeFailed as error:
                    self._ldap, self._tls_failure = ldap.initialize(server), error.message
            self._ldap.set_option(ldap.OPT_REFERRALS, 0)
            self._ldap.set_option(ldap.OPT_DEREF, ldap.DEREF_NEVER)
            self._ldap.set_option(ldap.OPT_RESTART, 1)
            if self._tls_failure:
                self._use_libldap_tls()

    def close(self) -> None:
        with suppress(ldap.LDAPError):
            self._ldap.unbind_ext()

    def bind_lookup_account(self, password: str) -> None:
        with _translate_errors("binding the lookup account"), self._explain_tls_failure():
            self._ldap.result3(self._ldap.simple_bind(self._settings.bind_dn, password), timeout=CONNECT_SECONDS)

    def try_bind(self, dn: str, password: str) -> str:
        """Returns why the server refuses the password, or an empty string if it accepts it."""
        if not (dn and password):  # the bind would succeed as an anonymous one
            return "the password is empty"
        refusals = (ldap.INVALID_CREDENTIALS, ldap.INAPPROPRIATE_AUTH, ldap.CONSTRAINT_VIOLATION)
        policy = ldap.controls.ppolicy.PasswordPolicyControl()
        with _translate_errors("checking a password"):
            try:
                message = self._ldap.simple_bind(dn, password, serverctrls=[policy])
                *_, controls = self._ldap.result3(message, timeout=SEARCH_SECONDS)
            except (*refusals, ldap.UNWILLING_TO_PERFORM) as error:
                return _describe_error(error)
        if any(control.controlType == policy.controlType and control.error is not None for control in controls):
            return "the password must be changed first"
        return ""

    def read(self, dn: str, attributes: Sequence[str]) -> Values | None:
        """Returns an entry's attributes, or None if this server does not show the entry."""
        entry = self.find(dn, attributes, "(objectClass=*)")
        return entry[1] if entry else None

    def find(self, dn: str, attributes: Sequence[str], query: str) -> tuple[str, Values] | None:
        """Returns the server's spelling of the DN and the attributes, if the entry is shown and matches the filter."""
        hidden = (ldap.NO_SUCH_OBJECT, ldap.INSUFFICIENT_ACCESS, ldap.REFERRAL, ldap.INVALID_DN_SYNTAX)
        with _translate_errors(f"reading {dn}"), suppress(*hidden):
            entries, _ = self._receive(self._ldap.search_ext(dn, ldap.SCOPE_BASE, query, list(attributes)))
            return entries[0] if entries else None
        return None

    def has_match(self, base: str, query: str) -> bool:
        with _translate_errors(f"searching {base}"), suppress(ldap.SIZELIMIT_EXCEEDED):
            return bool(self._receive(self._ldap.search_ext(base, ldap.SCOPE_SUBTREE, query, ["1.1"], sizelimit=1))[0])
        return True

    def search(self, base: str, query: str, attributes: Sequence[str] = ("1.1",)) -> list[tuple[str, Values]]:
        """Returns the DN and attributes of each match. The attribute "1.1" means none."""
        entries: list[tuple[str, Values]] = []
        paging = ldap.controls.SimplePagedResultsControl(criticality=False, size=PAGE_ENTRIES, cookie=b"")
        with _translate_errors(f"searching {base}"):
            while len(entries) < ENTRIES_MAX:
                message = self._ldap.search_ext(base, ldap.SCOPE_SUBTREE, query, list(attributes), serverctrls=[paging])
                page, paging.cookie = self._receive(message)
                entries += page
                if not paging.cookie:
                    return entries
        raise Unavailable("ldap.unavailable", f"{base} has over {ENTRIES_MAX} matches: choose a narrower base")

    def _receive(self, message: int) -> tuple[list[tuple[str, Values]], bytes]:
        """Returns the entries of one page, without referrals, and the cookie for the next page."""
        if self._is_abandoned():
            raise ldap.TIMEOUT
        _, entries, _, controls = self._ldap.result3(message, timeout=SEARCH_SECONDS)
        cookie = next((control.cookie for control in controls if control.controlType == ldap.CONTROL_PAGEDRESULTS), b"")
        return [
            (dn, {name.lower(): value for name, value in values.items()}) for dn, values in entries if dn is not None
        ], cookie

    def _use_libldap_tls(self) -> None:
        """Lets libldap verify the server. It also accepts shorter keys, and a host that only the common name gives."""
        self._ldap.set_option(ldap.OPT_NETWORK_TIMEOUT, CONNECT_SECONDS)
        self._ldap.set_option(ldap.OPT_TIMEOUT, CONNECT_SECONDS)
        self._ldap.set_option(ldap.OPT_CONNECT_ASYNC, 1)  # without it, no timeout applies to the handshake
        self._ldap.set_option(ldap.OPT_X_TLS_REQUIRE_CERT, ldap.OPT_X_TLS_DEMAND)
        if self._ldap.get_option(ldap.OPT_X_TLS_PACKAGE) == "GnuTLS":  # it ignores the minimum version
            self._ldap.set_option(ldap.OPT_X_TLS_CIPHER_SUITE, "NORMAL:-VERS-TLS1.0:-VERS-TLS1.1")
        self._ldap.set_option(ldap.OPT_X_TLS_PROTOCOL_MIN, ldap.OPT_X_TLS_PROTOCOL_TLS1_2)
        # libldap reads CAs only from files.
        with os.fdopen(portable.create_memory_file("ldap-ca"), "wb", buffering=0) as file:
            file.write(self._settings.authority.encode())
            own, system = f"/proc/self/fd/{file.fileno()}", ssl.get_default_verify_paths().cafile
            self._ldap.set_option(ldap.OPT_X_TLS_CACERTFILE, system if system and not self._settings.authority else own)
            self._ldap.set_option(ldap.OPT_X_TLS_NEWCTX, 0)
        if self._settings.choose_transport(self.server) == "StartTLS":
            with self._explain_tls_failure():
                self._ldap.start_tls_s()

    @contextmanager
    def _explain_tls_failure(self) -> Iterator[None]:
        """Reports why the first handshake failed, because libldap gives no reason for its own."""
        try:
            yield
        except ldap.SERVER_DOWN, ldap.CONNECT_ERROR:
            if self._tls_failure:
                raise Unavailable("ldap.unavailable", self._tls_failure) from None
            raise


def _has_stricter_tls_rules() -> bool:
    """Returns whether ldap.conf sets TLS_REQSAN or TLS_CRLCHECK, which only libldap's own handshake obeys."""
    lenient = {
        "OPT_X_TLS_REQUIRE_SAN": (ldap.OPT_X_TLS_NEVER, ldap.OPT_X_TLS_ALLOW),
        "OPT_X_TLS_CRLCHECK": (0,),
    }
    for name, values in lenient.items():
        with suppress(AttributeError, ValueError):  # this libldap or its TLS library lacks the option
            if ldap.get_option(getattr(ldap, name)) not in values:
                return True
    return False


@contextmanager
def _translate_errors(action: str) -> Iterator[None]:
    try:
        yield
    except (ldap.LDAPError, OSError, ValueError) as error:
        hint = _HINTS.get(type(error).__name__)
        message = f"{action} failed: {_describe_error(error)}" + (f" ({hint})" if hint else "")
        if isinstance(error, ldap.SIZELIMIT_EXCEEDED | ldap.ADMINLIMIT_EXCEEDED):
            raise Truncated("ldap.unavailable", message) from None
        raise Unavailable("ldap.unavailable", message) from None


def _describe_error(error: Exception) -> str:
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    details = error.args[0] if error.args and isinstance(error.args[0], dict) else {}
    text = ", ".join(str(details[key]) for key in ("desc", "info") if details.get(key)) or type(error).__name__.lower()
    return "".join(filter(str.isprintable, f"{text:.200}"))
