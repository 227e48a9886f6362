"""Holds this process's proxy, the exceptions to it, and its private CA.

A node takes them from `[egress]` in dwd.toml, so they apply before any metadata can be read. A command without a
settings file takes them from the variables that override that section.

Invariant: the proxy's credentials appear in no error and no repr.
"""

import os
import re
import ssl
from base64 import b64encode
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace
from ipaddress import ip_address, ip_network
from urllib.parse import quote, unquote, urlsplit

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.user_files import read_keys, read_text

AUTO, ENVIRONMENT, NONE = "auto", "environment", "none"
VARIABLE_PREFIX = "DWD_EGRESS_"
_DEFAULT_PORTS = {"http": 80, "https": 443}
_HOST_AND_PORT = re.compile(r"(?:\*?\.)?([\w-]+(?:\.[\w-]+)*|\[[0-9a-f:.]+\])\.?(?::(\d{1,5}))?", re.ASCII)
_ADDRESS_PREFIX = re.compile(r"(\d+(?:\.\d+){0,2})(?:\.|(?:\.\*)+)")
_NAMES_WITHOUT_DOT = "<local>"


@frozen
class Proxy:
    """An HTTP proxy. `url` has no credentials. `credentials` is empty or USER:PASSWORD."""

    url: str
    credentials: str = field(default="", repr=False)

    @property
    def headers(self) -> dict[str, str]:
        encoded = b64encode(self.credentials.encode()).decode()
        return {"Proxy-Authorization": f"Basic {encoded}"} if encoded else {}

    @property
    def url_with_credentials(self) -> str:
        return self.url.replace("://", f"://{quote(self.credentials, safe=':')}@") if self.credentials else self.url


@frozen
class EgressConfig:
    """How outgoing requests leave this machine."""

    proxies: Mapping[str, Proxy]
    """The proxy for each URL scheme."""
    is_automatic: bool
    """Whether the operator made no choice, so that `proxies` only holds what the environment happens to name."""
    exceptions: tuple[str, ...]
    authority: bytes
    """The CA certificates (PEM) that are trusted wherever the system's are."""
    variables: Mapping[str, str] = field(repr=False)
    """The variables that give another dwd or dwctl process this configuration."""

    def is_exception(self, host: str, port: int, addresses: Sequence[str] = ()) -> bool:
        """Returns whether the host, or one of its addresses, is to be reached without the proxy."""
        return any(_matches(entry, host, port, addresses) for entry in self.exceptions)

    def build_program_environment(self, inherited: Mapping[str, str]) -> dict[str, str]:
        """Returns the environment for a program, such as pip, that reads the usual proxy variables."""
        environment = dict(inherited)
        chosen = {"no_proxy": "*" if "*" in self.exceptions else ",".join(self.exceptions)}
        if not self.is_automatic:
            environment = {name: value for name, value in inherited.items() if not name.lower().endswith("_proxy")}
            chosen |= {f"{scheme}_proxy": proxy.url_with_credentials for scheme, proxy in self.proxies.items()}
        return environment | chosen | {name.upper(): value for name, value in chosen.items()}


_configured: EgressConfig | None = None


def get_egress_config() -> EgressConfig:
    """Returns this process's configuration. Without one, reads the environment, and may raise InvalidArgument."""
    return _configured or load_egress_config(os.environ)


def set_egress_config(config: EgressConfig | None) -> None:
    """Sets this process's configuration. Call it before the first request, because TLS contexts are cached."""
    global _configured  # noqa: PLW0603 - like the system's CAs, it belongs to the process
    _configured = config


def load_egress_config(environment: Mapping[str, str]) -> EgressConfig:
    """Reads the DWD_EGRESS_ variables and the files that they name. Raises InvalidArgument."""
    own = {name: value for name, value in environment.items() if name.startswith(VARIABLE_PREFIX) and value}
    choice = own.get(f"{VARIABLE_PREFIX}PROXY", AUTO)
    proxies = _choose_proxies(choice, environment)
    if path := own.get(f"{VARIABLE_PREFIX}PROXY_CREDENTIALS_FILE"):
        if choice in {AUTO, NONE} or any(proxy.credentials for proxy in proxies.values()):
            raise _make_error("proxy_credentials_file", "requires egress.proxy, without credentials in its URL")
        credentials = _read_credentials(path)
        proxies = {scheme: replace(proxy, credentials=credentials) for scheme, proxy in proxies.items()}
    exceptions = _split(own.get(f"{VARIABLE_PREFIX}NO_PROXY", ""))
    _check_exceptions(exceptions, "no_proxy", "the list")
    inherited = _split(_get_variable(environment, "no_proxy")) if choice in {AUTO, ENVIRONMENT} else []
    if choice == ENVIRONMENT:
        _check_exceptions(inherited, "proxy", "the variable no_proxy")
    ca_file = own.get(f"{VARIABLE_PREFIX}CA_FILE")
    return EgressConfig(
        proxies=proxies,
        is_automatic=choice == AUTO,
        exceptions=("localhost", "127.0.0.0/8", "::1", *exceptions, *inherited),
        authority=_read_authority(ca_file) if ca_file else b"",
        variables=own,
    )


def _choose_proxies(choice: str, environment: Mapping[str, str]) -> dict[str, Proxy]:
    if choice == NONE:
        return {}
    if choice not in {AUTO, ENVIRONMENT}:
        if proxy := _parse_proxy(choice):
            return dict.fromkeys(_DEFAULT_PORTS, proxy)
        expected = "auto, environment, none, or a URL like http://proxy:3128 (percent-encode its credentials)"
        raise _make_error("proxy", f"must be {expected}")
    proxies = {}
    for scheme in _DEFAULT_PORTS:
        text = _get_variable(environment, f"{scheme}_proxy")
        if proxy := _parse_proxy(text if "://" in text else f"http://{text}"):
            proxies[scheme] = proxy
        elif text and choice == ENVIRONMENT:
            raise _make_error("proxy", f"the variable {scheme}_proxy must be a URL like http://proxy:3128")
    if choice == ENVIRONMENT and not proxies:
        raise _make_error("proxy", "neither https_proxy nor http_proxy is set in the environment")
    return proxies


def _parse_proxy(text: str) -> Proxy | None:
    with suppress(ValueError):
        url = urlsplit(text)
        credentials, _, address = url.netloc.rpartition("@")
        has_more = url.path.strip("/") or url.query or url.fragment
        if (
            url.scheme in _DEFAULT_PORTS
            and _HOST_AND_PORT.fullmatch(address.lower())
            and url.port != 0
            and not has_more
        ):
            user, _, password = credentials.partition(":")
            return Proxy(url=f"{url.scheme}://{address}", credentials=credentials and unquote(f"{user}:{password}"))
    return None


def _read_credentials(path: str) -> str:
    try:
        credentials = read_text(path).strip()
    except OSError as error:
        raise _make_error("proxy_credentials_file", f"cannot read the file: {error.strerror}") from None
    if ":" not in credentials or not credentials.isprintable() or "\ufffd" in credentials:
        raise _make_error("proxy_credentials_file", f"{path} must have one line, USER:PASSWORD")
    return credentials


def _read_authority(path: str) -> bytes:
    try:
        authority = read_keys(path, required=True).decode("ascii", "ignore")
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=authority)
    except ssl.SSLError, ValueError:
        raise _make_error("ca_file", f"{path} must contain certificates in PEM") from None
    except OSError as error:
        raise _make_error("ca_file", f"cannot read {path}: {error.strerror}") from None
    return authority.encode()


def _check_exceptions(entries: Sequence[str], key: str, source: str) -> None:
    for number, entry in enumerate(entries, 1):
        if not _is_valid_exception(entry):
            raise _make_error(key, f"entry {number} of {source} must be like example.com, host:9000 or 10.0.0.0/8")


def _is_valid_exception(entry: str) -> bool:
    match = _HOST_AND_PORT.fullmatch(entry)
    try:
        _ = ip_network(match[1].strip("[]") if match else entry, strict=False)
    except ValueError:
        is_name = match is not None and not re.fullmatch(r"[\d.-]+|\[.*", match[1])
        return is_name or entry in {"*", _NAMES_WITHOUT_DOT}
    return True


def _matches(entry: str, host: str, port: int, addresses: Sequence[str]) -> bool:
    if entry == _NAMES_WITHOUT_DOT:
        return "." not in host and ":" not in host
    if match := _HOST_AND_PORT.fullmatch(entry):
        if match[2] and int(match[2]) != port:
            return False
        entry = match[1].strip("[]")
    try:
        network = ip_network(entry, strict=False)
    except ValueError:
        return entry == "*" or f".{host.lower().rstrip('.')}".endswith(f".{entry}")
    return any(ip_address(address) in network for address in addresses)


def _get_variable(environment: Mapping[str, str], name: str) -> str:
    return environment.get(name, environment.get(name.upper(), "")).strip()


def _split(text: str) -> list[str]:
    """Splits a list of exceptions, as it is written for curl, Windows or Java."""
    return [_normalize_exception(entry) for entry in re.findall(r"""[^\s,;|"']+""", text.lower())]


def _normalize_exception(entry: str) -> str:
    if match := _ADDRESS_PREFIX.fullmatch(entry):
        octets = match[1].count(".") + 1
        return f"{match[1]}{'.0' * (4 - octets)}/{8 * octets}"
    return re.sub(r"^https?://|^\*(?=.)|/$", "", entry)


def _make_error(key: str, problem: str) -> InvalidArgument:
    hint = f"correct it in dwd.toml or {VARIABLE_PREFIX}{key.upper()}"
    return InvalidArgument("config.invalid", f"egress.{key}: {problem}", hint=hint)
