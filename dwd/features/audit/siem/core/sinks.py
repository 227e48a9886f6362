"""Defines and validates the configuration of SIEM sinks, the external systems that receive the audit log.

The control Raft group stores this configuration. Error messages never include a sink's secret.
"""

import re
from dataclasses import field, replace
from enum import StrEnum
from ipaddress import ip_network

from dwd.base.errors import InvalidArgument
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.frozen import frozen
from dwd.base.validation.names import NAME

NETWORKS_MAX = 16
PEM_BYTES_MAX = 16_384
MESSAGE_BYTES_MIN = 2_048
"""The lowest message size limit that a sink may set. Every syslog receiver must accept it (RFC 5425, section 4.3.1)."""
ELASTIC_INDEX = "logs-dwd.audit-default"
"""The default index. Elastic's built-in template turns a name of this form into a data stream."""
_ENDPOINT = re.compile(r"([a-z]+)://([a-z0-9_][a-z0-9_.-]{0,252}|\[[0-9a-f:.]{2,45}\])(?::([1-9][0-9]{0,4}))?/?")


class SinkKind(StrEnum):
    SPLUNK = "splunk"
    ELASTIC = "elastic"
    SYSLOG = "syslog"
    CEF = "cef"
    """Syslog whose messages are in the Common Event Format."""


OVER_SYSLOG = frozenset({SinkKind.SYSLOG, SinkKind.CEF})
_PORTS = {SinkKind.SPLUNK: 8088, SinkKind.ELASTIC: 9200, SinkKind.SYSLOG: 6514, SinkKind.CEF: 6514}


@frozen
class Cursor:
    """A sink's delivery position in the audit log."""

    next: int = 1
    """The sequence number of the first record that the sink has not confirmed."""
    failure: str = ""
    failing_since_ms: int = 0
    previous: bytes = field(default=b"", compare=False)
    """The hash of the record before `next`, if known.

    If that record now has a different hash, the log lost the original in a recovery and reused its sequence number.
    """
    taken_ms: int = field(default=0, compare=False)
    """The approximate time at which the record before `next` was appended."""

    def without_failure(self) -> Cursor:
        return replace(self, failure="", failing_since_ms=0)


@frozen
class Sink:
    name: str
    kind: SinkKind
    endpoint: str
    """The sink's scheme, host and port."""
    user: str = ""
    index: str = ""
    security_only: bool = False
    message_bytes_max: int = 0
    """The size above which a syslog message is shortened. 0 means no limit, as in releases before 1.2."""
    networks: tuple[str, ...] = ()
    authority: bytes = b""
    changed_unix_ms: int = 0
    changed_by: str = ""
    cursor: Cursor = Cursor()

    def accepts_event(self, event: AuditEvent) -> bool:
        return not self.security_only or event.kind not in {Kind.READ, Kind.WRITE} or event.outcome is Outcome.REFUSED


@frozen
class Receipt:
    """The result of delivering a batch. Without a `failure`, the sink has every event."""

    taken: int
    """How many events, from the start of the batch, the sink has confirmed."""
    failure: str = ""
    blames_event: bool = False
    """Whether the sink works, but rejects an event's content or size."""
    may_have_crashed: bool = field(default=False, compare=False)
    """Whether the receiver is gone, and may have lost events that it accepted but had not stored yet."""


def parse_kind(text: str) -> SinkKind:
    """Returns the sink kind with this name. Raises InvalidArgument."""
    try:
        return SinkKind(text)
    except ValueError:
        raise make_sink_error("unknown sink kind", f"use one of: {', '.join(SinkKind)}") from None


def validate_sink(sink: Sink, secret: str) -> Sink:
    """Validates the sink, and returns it in normalized form. Raises InvalidArgument."""
    for rule in NAME:
        if not rule.holds(sink.name):
            raise make_sink_error("invalid sink name", f"use {rule.allowed}")
    if len(sink.networks) > NETWORKS_MAX or max(len(sink.authority), len(secret)) > PEM_BYTES_MAX:
        raise make_sink_error(
            "too many networks, or a file is too large",
            f"specify at most {NETWORKS_MAX} networks, and files of at most {PEM_BYTES_MAX} bytes",
        )
    try:
        networks = tuple(dict.fromkeys(str(ip_network(text)) for text in sink.networks))
    except ValueError:
        raise make_sink_error("invalid network", "specify a CIDR such as 10.1.0.0/16, or a single address") from None
    endpoint = _normalize_endpoint(sink)
    if endpoint.startswith("http://") and not networks:
        raise make_sink_error(
            "a sink without TLS must be restricted to an allowed network", "use https, or pass --allow-network CIDR"
        )
    if sink.kind not in OVER_SYSLOG and not (secret.strip() and re.fullmatch(r"[ -~]{1,512}", secret)):
        wanted = "a collector token" if sink.kind is SinkKind.SPLUNK else "an API key or a user's password"
        raise make_sink_error(
            f"{sink.kind} requires {wanted}", "pass it with --secret-file FILE (- reads standard input)"
        )
    if sink.user and (sink.kind is not SinkKind.ELASTIC or re.fullmatch(r"[!-9;-~]{1,128}", sink.user) is None):
        raise make_sink_error(
            "a user applies only to Elastic, and its name cannot contain spaces or colons", "correct or omit --user"
        )
    if sink.index and (sink.kind in OVER_SYSLOG or re.fullmatch(r"[a-z0-9][a-z0-9._-]{0,99}", sink.index) is None):
        raise make_sink_error(
            "invalid index, or the sink is not Splunk or Elastic",
            "use only a-z, 0-9, dots, dashes and underscores, or omit the index",
        )
    if sink.message_bytes_max and (sink.kind not in OVER_SYSLOG or sink.message_bytes_max < MESSAGE_BYTES_MIN):
        message = f"a message size applies only to syslog and cef, and must be at least {MESSAGE_BYTES_MIN} bytes"
        raise make_sink_error(message, "correct or omit --max-message-bytes")
    index = sink.index or (ELASTIC_INDEX if sink.kind is SinkKind.ELASTIC else "")
    return replace(sink, endpoint=endpoint, networks=networks, index=index)


def vendor_port(sink: Sink) -> int | None:
    """Returns the vendor's default port for an HTTPS endpoint without a port, and otherwise None.

    Such an endpoint is ambiguous, because it may also mean port 443.
    """
    match = _ENDPOINT.fullmatch(sink.endpoint.lower())
    return _PORTS[sink.kind] if match and match[1] == "https" and not match[3] else None


def make_sink_error(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("siem.bad_sink", message, hint=hint)


def _normalize_endpoint(sink: Sink) -> str:
    schemes = ("tls",) if sink.kind in OVER_SYSLOG else ("https", "http")
    match, default_port = _ENDPOINT.fullmatch(sink.endpoint.lower()), _PORTS[sink.kind]
    if match is None or match[1] not in schemes or int(match[3] or default_port) > 65_535:
        hint = f"use the form {schemes[0]}://siem.example.com:{default_port}, without a user name or path"
        raise make_sink_error("the address is missing or malformed", hint)
    port = match[3] or (443 if match[1] == "https" else default_port)
    return f"{match[1]}://{match[2]}:{port}"
