"""dwctl security siem: the sinks that are sent the audit trail. No secret is ever an argument."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.commands.objects.remote import AuthorityOption, read_authority
from dwctl.output import Output, confirm
from dwctl.remote_keys import read_option_secret
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, table, when
from dwd.base.errors import InvalidArgument
from dwd.base.exits import Exit

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import siem_pb2

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="The sink's name.")]
SecretFileOption = Annotated[
    str | None,
    typer.Option(
        help="A file with Splunk's token, Elastic's API key or password, or for syslog and cef a client's certificate "
        "and key in PEM; - is standard input."
    ),
]
MessageBytesOption = Annotated[
    int | None,
    typer.Option(min=0, max=2**30, help="Syslog and cef: cut longer messages; 0 cuts none. A new sink has 8000."),
]
NetworkOption = Annotated[
    list[str] | None, typer.Option(help="Its address may lie in this private network, like 10.1.0.0/16.")
]


@app.command(epilog="Example: dwctl security siem add soc splunk https://splunk.example.com:8088 --secret-file hec.txt")
def add(
    client: Client,
    sink: Output,
    name: NameArgument,
    kind: Annotated[str, typer.Argument(help="splunk, elastic, syslog or cef.")],
    endpoint: Annotated[str, typer.Argument(help="https://HOST:PORT, or tls://HOST:PORT for syslog and cef.")],
    secret_file: SecretFileOption = None,
    user: Annotated[str, typer.Option(help="Elastic: the secret is this user's password.")] = "",
    index: Annotated[str, typer.Option(help="Splunk's index, or Elastic's index or data stream.")] = "",
    security_only: Annotated[
        bool, typer.Option("--security-only", help="Leave out access to objects that was not refused.")
    ] = False,
    from_start: Annotated[
        bool, typer.Option("--from-start", help="Begin with the oldest record at hand, and not with the next one.")
    ] = False,
    max_message_bytes: MessageBytesOption = None,
    allow_network: NetworkOption = None,
    ca: AuthorityOption = None,
    replace: Annotated[
        bool, typer.Option("--replace", help="Replace the sink of this name, and go on where it has got to.")
    ] = False,
) -> None:
    """Add a sink, which is sent the audit trail from now on. Its secret is kept sealed, and never shown again."""
    if "@" in endpoint or "?" in endpoint:
        raise InvalidArgument("siem.bad_sink", "the address takes no secret", hint="see --secret-file")
    secret = read_option_secret(
        "--secret-file",
        secret_file,
        code="siem.secret_file",
        code_if_empty="siem.bad_sink",
        pem=kind in {"syslog", "cef"},
    )
    request = client.siem_pb.AddSinkRequest(
        name=name,
        kind=kind,
        endpoint=endpoint,
        secret=secret,
        user=user,
        index=index,
        security_only=security_only,
        from_start=from_start,
        message_bytes_max=max_message_bytes,
        networks=allow_network,
        authority=read_authority(ca),
        replace=replace,
    )
    made = client.change(client.siem.AddSink, request)
    text = f"sink {made.name} at {made.endpoint} is sent {_takes(made)} records from number {made.next_sequence} on"
    sink.value(as_document(made), f"{text}\nnext: dwctl security siem test {made.name}")
    if made.message_bytes_max:
        sink.note(f"messages are cut to {made.message_bytes_max:,} bytes: see --max-message-bytes")
    if kind in {"syslog", "cef"}:
        sink.note("syslog confirms nothing: after a crash of the receiver, fill gaps with `dwctl audit export`")
    elif kind == "splunk":
        sink.note("Splunk answers before it indexes: after it crashes, fill gaps with `dwctl audit export`")


@app.command("list", epilog="Example: dwctl security siem list")
def list_(client: Client, sink: Output) -> None:
    """List the sinks, how many records each is behind, and why one fails."""
    found = client.ask(client.siem.ListSinks, client.siem_pb.ListSinksRequest())
    columns = (
        "name",
        "kind",
        Column(name="endpoint", rank=1),
        Column(name="takes", rank=2),
        Column(name="behind", is_number=True),
        Column(name="state", is_state=True),
    )
    out = sink
    out.table(table("sinks", columns, map(_row, found.sinks)), as_document(found))
    for one in found.sinks:
        if one.failure:
            out.note(f"{one.name} has failed since {when(one.failing_since_unix_ms)}: {one.failure}")
    if not found.sinks:
        out.note("the audit trail is sent nowhere: see `dwctl security siem add --help`")


@app.command(epilog="Example: dwctl security siem remove soc --yes")
def remove(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Remove a sink and its secret. It never gets the records that it is behind."""
    confirm(f"Remove sink {name} and its secret? It is sent no more records.", yes=yes, name=name)
    client.change(client.siem.RemoveSink, client.siem_pb.RemoveSinkRequest(name=name))
    sink.value({"removed": name}, f"removed sink {name}")


@app.command("test", epilog="Example: dwctl security siem test soc")
def try_out(sink: Output, name: NameArgument, context: ContextOption = None) -> None:
    """Send a sink one test event. The exit code is 1 unless it took it."""
    with admin(context) as client:
        found = client.change(client.siem.TestSink, client.siem_pb.TestSinkRequest(name=name))
    text = f"failed: {found.failure}" if found.failure else "took the event siem:Test"
    sink.value(as_document(found), f"sink {name} {text}")
    if found.failure:
        raise typer.Exit(Exit.FAILED)


def _row(sink: siem_pb2.Sink) -> tuple[str, ...]:
    behind = f"{sink.behind:,}" if sink.HasField("behind") else "unknown"
    return sink.name, sink.kind, sink.endpoint, _takes(sink), behind, "failing" if sink.failure else "ok"


def _takes(sink: siem_pb2.Sink) -> str:
    return "security" if sink.security_only else "all"
