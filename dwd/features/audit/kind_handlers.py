"""Lets a configuration file manage SIEM sinks. A changed sink keeps its position in the audit log."""

from typing import Annotated, ClassVar

from dwd.api.admin.kinds.fields import (
    COMMA_SEPARATED,
    Count,
    attribute_errors_to,
    in_unit,
    reserve_name,
    wrap_secret,
)
from dwd.api.admin.kinds.handler import Call, Entry, Handler, InvalidField, Names, Secret, reveal_secret
from dwd.api.admin.remotes import check_authority
from dwd.base.errors import InvalidArgument
from dwd.features.audit.api.siem import check_client_certificate
from dwd.features.audit.siem.core.sinks import OVER_SYSLOG, Sink, SinkKind, validate_sink, vendor_port
from dwd.features.audit.siem.delivery import with_message_size
from dwd.features.audit.siem.store import SINKS_MAX, SinkStore


class SinkEntry(Entry):
    """A SIEM sink. It receives the audit records that are written after it is added."""

    depends_on: ClassVar = dict.fromkeys(("user", "index", "message_bytes_max"), ("kind",))

    kind: SinkKind
    endpoint: str
    """https://HOST:PORT, or tls://HOST:PORT for syslog and cef."""
    secret: Secret = None
    """A token, an API key, the password of `user`, or a client certificate with its key."""
    user: str = ""
    index: str = ""
    security_only: bool = False
    message_bytes_max: Annotated[Count, in_unit("bytes")] | None = None
    """For syslog and cef. 0 means no limit."""
    networks: Annotated[Names, COMMA_SEPARATED] = ()
    """The private networks that the address may be in."""
    authority: str = ""


class SinkHandler(Handler[SinkEntry]):
    model, read_method = SinkEntry, "Siem/ListSinks"

    async def read(self) -> dict[str, SinkEntry]:
        store = SinkStore(self.context.meta, self.context.clock, self.context.keyring())
        entries = {record.name: _sink_to_entry(record.value, store.secret(record)) for record in store.list_cached()}
        self._names = set(entries)
        return entries

    def normalize(self, name: str, wanted: SinkEntry, current: SinkEntry | None) -> SinkEntry:
        secret = reveal_secret(super().normalize(name, wanted, current).secret)
        attributes = wanted.model_dump(exclude={"secret"})
        attributes.update(authority=wanted.authority.encode(), message_bytes_max=wanted.message_bytes_max or 0)
        sink = Sink(name=name, **attributes)
        if port := vendor_port(sink):
            raise InvalidField("endpoint", "the port is missing", hint=f"add :{port} or :443")
        try:
            sink = validate_sink(sink, secret)
        except InvalidArgument as error:
            fields = "check secret, user, networks and message_bytes_max"
            raise InvalidField("", error.message, hint=fields if "--" in error.hint else error.hint) from None
        if current and secret and not wanted.secret and (sink.kind, sink.endpoint) != (current.kind, current.endpoint):
            raise InvalidField("endpoint", "a stored secret is not sent to another server", hint="add `secret`")
        is_given = wanted.message_bytes_max is not None
        return _sink_to_entry(with_message_size(sink, None, is_given=is_given), secret)

    async def plan_put(self, name: str, wanted: SinkEntry, current: SinkEntry | None) -> list[Call]:
        reserve_name(self._names, name, SINKS_MAX, "sinks")
        authority, secret = wanted.authority.encode(), reveal_secret(wanted.secret)
        with attribute_errors_to("authority"):
            check_authority(authority)
        if wanted.kind in OVER_SYSLOG and secret:
            with attribute_errors_to("secret"):
                await check_client_certificate(secret)
        fields = {**dict(wanted), "name": name, "authority": authority, "secret": secret, "replace": bool(current)}
        return [Call("Siem/AddSink", fields)]

    async def plan_removal(self, name: str, _current: SinkEntry) -> list[Call]:
        return [Call("Siem/RemoveSink", {"name": name})]


def _sink_to_entry(sink: Sink, secret: str) -> SinkEntry:
    return SinkEntry(
        kind=sink.kind,
        endpoint=sink.endpoint,
        secret=wrap_secret(secret),
        user=sink.user,
        index=sink.index,
        security_only=sink.security_only,
        message_bytes_max=sink.message_bytes_max if sink.kind in OVER_SYSLOG else None,
        networks=sink.networks,
        authority=sink.authority.decode(errors="replace"),
    )
