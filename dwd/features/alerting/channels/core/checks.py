"""Validates a channel's settings. No error quotes a secret, or an address that might contain one."""

import re
from collections.abc import Iterable
from dataclasses import replace
from ipaddress import ip_network
from urllib.parse import urlsplit

from dwd.base.errors import InvalidArgument
from dwd.base.validation.names import NAME
from dwd.features.alerting.channels.core.channel import Channel, Kind, Mail, OpsGenieOptions, Secrets
from dwd.features.alerting.channels.core.vendors import opsgenie, pagerduty
from dwd.features.alerting.core.rule import Severity

LIST_MAX = 16
"""The maximum length of each of a channel's lists: recipients, teams, schedules, tags and networks."""
SIGNING_KEY_MIN = 16
DOMAIN = re.compile(r"(?=.{1,253}$)([A-Za-z0-9][A-Za-z0-9-]{0,62}\.)+[A-Za-z][A-Za-z0-9-]{0,62}")
_API_PATH = re.compile(r"(/[A-Za-z0-9][A-Za-z0-9._-]{0,63}){0,8}")
_WEB = {"https": 443, "http": 80}
_SMTP = {"smtp": 587, "smtps": 465, "smtp+plain": 25}
_VENDORS = {
    Kind.PAGERDUTY: (pagerduty.ENDPOINT, pagerduty.ENDPOINT_EU),
    Kind.OPSGENIE: (opsgenie.ENDPOINT, opsgenie.ENDPOINT_EU),
}
_KEYS = {
    Kind.PAGERDUTY: (r"[A-Za-z0-9]{32}", "PagerDuty requires an integration key of 32 letters and digits"),
    Kind.OPSGENIE: (r"[A-Za-z0-9-]{16,128}", "OpsGenie requires an integration API key"),
    Kind.WEBHOOK: (
        rf"([ -~]{{{SIGNING_KEY_MIN},256}})?",
        f"the signing key must have {SIGNING_KEY_MIN} to 256 characters",
    ),
    Kind.EMAIL: (r"[^\x00-\x1f]{0,512}", "the password must have at most 512 characters and no control characters"),
}
_URL = re.compile(r"[!-\[\]-~]{1,2048}")
_HOST = re.compile(r"[a-z0-9_][a-z0-9_.-]{0,252}|[0-9a-f:.]{2,45}")
_MAILBOX = re.compile(r"[A-Za-z0-9_+'-][A-Za-z0-9._+'-]{0,63}@[A-Za-z0-9][A-Za-z0-9.-]{0,188}")


def parse_kind(text: str) -> Kind:
    """Returns the channel kind with this name. Raises InvalidArgument."""
    kinds = {kind.value: kind for kind in Kind}
    if text not in kinds:
        raise _make_error("unknown channel kind", f"use one of: {', '.join(kinds)}")
    return kinds[text]


def parse_severities(texts: Iterable[str]) -> tuple[Severity, ...]:
    """Parses severity names. An empty list means all, and "none" means none. Raises InvalidArgument."""
    names = {text.lower() for text in texts}
    severities = tuple(severity for severity in Severity if not names or severity.name.lower() in names)
    if names and names != {"none"} and len(severities) != len(names):
        raise _make_error("unknown severity", "specify any of info, warning and critical, or only `none`")
    return severities


def validate_channel(channel: Channel, secrets: Secrets, *, eu: bool = False) -> Channel:
    """Validates the channel, and returns it with a normalized endpoint and networks. Raises InvalidArgument."""
    for rule in NAME:
        if not rule.holds(channel.name):
            raise _make_error("invalid channel name", f"use {rule.allowed}")
    pattern, requirement = _KEYS.get(
        channel.kind, ("", f"{channel.kind.value} does not use a key; its URL is the secret")
    )
    if re.fullmatch(pattern, secrets.key) is None:
        raise _make_error(requirement, "pass the key or password with --secret-file FILE (- reads standard input)")
    _check_opsgenie(channel)
    _check_mail(channel, secrets)
    endpoint, networks = _parse_endpoint(channel, secrets, eu=eu), _parse_networks(channel.networks)
    if endpoint.startswith(("http://", "smtp+plain://")) and not networks:
        raise _make_error(
            "a channel without TLS must be restricted to an allowed network", "use TLS, or pass --allow-network CIDR"
        )
    if endpoint.startswith("smtp+plain://") and channel.mail.user:
        raise _make_error("a password cannot be sent without TLS", "use smtp:// or smtps://")
    return replace(channel, endpoint=endpoint, networks=networks)


def _parse_endpoint(channel: Channel, secrets: Secrets, *, eu: bool) -> str:
    kind = channel.kind
    if eu and (kind not in _VENDORS or channel.endpoint):
        raise _make_error(
            "--eu only selects the default European host of PagerDuty or OpsGenie", "omit --eu or --endpoint"
        )
    if kind not in {*_VENDORS, Kind.EMAIL}:
        if channel.endpoint or not secrets.url:
            raise _make_error(f"{kind.value} requires a secret URL", "pass it with --url-file FILE, not --endpoint")
        return _parse_origin(secrets.url, _WEB, example="https://hooks.example.com/PATH", path=True)
    if secrets.url:
        raise _make_error(
            f"{kind.value} does not use a secret URL", "omit --url-file; use --endpoint to specify another server"
        )
    if kind is Kind.EMAIL:
        return _parse_mail_endpoint(channel.endpoint)
    if kind is Kind.OPSGENIE and channel.endpoint:
        return _parse_opsgenie_endpoint(channel.endpoint, secrets)
    return _parse_origin(channel.endpoint or _VENDORS[kind][eu], _WEB, example=_VENDORS[kind][0], path=False)


def _parse_mail_endpoint(url: str) -> str:
    """Normalizes an SMTP URL. Its optional path is the name that dwd sends in EHLO."""
    origin = _parse_origin(url, _SMTP, example="--endpoint smtp://mail.example.com:587", path=True)
    name = urlsplit(url).path.strip("/")
    if "?" in url or (name and not DOMAIN.fullmatch(name)):
        hint = "use the form smtp://mail.example.com:587/dwd.example.com, or omit the path"
        raise _make_error("the path after the mail server must be a fully qualified domain name for EHLO", hint)
    return f"{origin}/{name}" if name else origin


def _parse_opsgenie_endpoint(url: str, secrets: Secrets) -> str:
    """Normalizes an OpsGenie URL to the API's base path. A trailing /v2/alerts is removed."""
    origin = _parse_origin(url, _WEB, example=opsgenie.ENDPOINT_JSM, path=True)
    path = urlsplit(url).path.rstrip("/").removesuffix("/v2/alerts")
    if "?" in url or secrets.key in path or not _API_PATH.fullmatch(path):
        raise _make_error(
            "the address is malformed", f"use the form {opsgenie.ENDPOINT_JSM}, without a key or query string"
        )
    return origin + path


def _parse_origin(url: str, ports: dict[str, int], *, example: str, path: bool) -> str:
    """Returns the URL's scheme, host and port, omitting the default port of HTTP or HTTPS."""
    refusal = _make_error("the address is missing or malformed", f"use the form {example}, without a user name")
    try:
        parts = urlsplit(url)
        host, port = parts.hostname or "", parts.port
    except ValueError:
        raise refusal from None
    extra = "@" in parts.netloc or parts.fragment or (not path and (parts.path.strip("/") or parts.query))
    if parts.scheme not in ports or port == 0 or extra or not (_URL.fullmatch(url) and _HOST.fullmatch(host)):
        raise refusal
    origin, port = f"{parts.scheme}://" + (f"[{host}]" if ":" in host else host), port or ports[parts.scheme]
    return origin if port == _WEB.get(parts.scheme) else f"{origin}:{port}"


def _parse_networks(texts: tuple[str, ...]) -> tuple[str, ...]:
    _check_list(texts, "networks", 64)
    try:
        return tuple(dict.fromkeys(str(ip_network(text)) for text in texts))
    except ValueError:
        raise _make_error("invalid network", "specify a CIDR such as 10.1.0.0/16, or a single address") from None


def _check_opsgenie(channel: Channel) -> None:
    genie = channel.genie
    if channel.kind is not Kind.OPSGENIE and genie != OpsGenieOptions():
        raise _make_error(
            "teams, schedules, tags, priorities and a heartbeat apply only to OpsGenie", "omit these options"
        )
    _check_list(genie.teams, "teams", 100)
    _check_list(genie.schedules, "schedules", 100)
    _check_list(genie.tags, "tags", opsgenie.TAG_MAX)
    if re.fullmatch(r"(\w[\w .-]{0,199})?", genie.heartbeat) is None:
        raise _make_error("invalid heartbeat name", "use only letters, digits, spaces, dots and dashes")
    for severity, priority in genie.priorities.items():
        if severity not in opsgenie.PRIORITIES or re.fullmatch("P[1-5]", priority) is None:
            raise _make_error("invalid priority", "use the form warning=P2, with a priority from P1 to P5")


def _check_mail(channel: Channel, secrets: Secrets) -> None:
    mail = channel.mail
    if channel.kind is not Kind.EMAIL:
        if mail != Mail():
            raise _make_error("a sender, recipients and a user apply only to email", "omit these options")
        return
    _check_list(mail.recipients, "recipients", 254)
    if not mail.recipients or not all(map(_MAILBOX.fullmatch, (mail.sender, *mail.recipients))):
        raise _make_error(
            "email requires a sender and recipients", "pass them as in --from dwd@example.com --to ops@example.com"
        )
    if bool(mail.user) != bool(secrets.key) or len(mail.user) > 254 or not mail.user.isprintable():
        raise _make_error(
            "a user and a password must be specified together", "pass both --user and --secret-file, or neither"
        )


def _check_list(texts: tuple[str, ...], what: str, length_max: int) -> None:
    if len(texts) > LIST_MAX or not all(0 < len(text) <= length_max and text.isprintable() for text in texts):
        raise _make_error(
            f"invalid list of {what}", f"specify at most {LIST_MAX}, each with 1 to {length_max} characters"
        )


def _make_error(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("alert.channel", message, hint=hint)
