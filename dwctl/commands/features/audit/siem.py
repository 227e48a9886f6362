"""dwctl security siem: manages the external systems (sinks) that receive the audit log.

Secrets are read from files or standard input, never from command-line arguments.
"""

from typing import Annotated

import typer

from dwctl.commands.objects.remote import AuthorityOption, read_authority
from dwctl.output import Output, confirm
from dwctl.remote_keys import read_option_secret
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.exits import Exit
lazy from dwd.pb.admin.v1 import siem_pb2

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="The sink's name.")]
SecretFileOption = Annotated[
    str | None,
    typer.Option(
        help=(
            "File with the Splunk token, the Elastic API key or password, or (for syslog and cef) a PEM client "
            "certificate and key; - reads standard input."
        )
    ),
]
MessageBytesOption = Annotated[
    int | None,
    typer.Option(
        min=0,
        max=2**30,
        help="syslog and cef: truncate messages to this size; 0 disables truncation. New sinks use 8000.",
    ),
]
NetworkOption = Annotated[
    list[str] | None, typer.Option(help="Allow an address in this private network, such as 10.1.0.0/16.")
]


@app.command(epilog="Example: dwctl security siem add soc splunk https://splunk.example.com:8088 --secret-file hec.txt")
def add(
    client: Client,
    sink: Output,
    name: NameArgument,
    kind: Annotated[str, typer.Argument(help="splunk, elastic, syslog or cef.")],
    endpoint: Annotated[str, typer.Argument(help="https://HOST:PORT, or tls://HOST:PORT for syslog and cef.")],
    secret_file: SecretFileOption = None,
    user: Annotated[
        str, typer.Option(help="Elastic: authenticate as this user, with the secret as the password.")
    ] = "",
    index: Annotated[str, typer.Option(help="The Splunk index, or the Elastic index or data stream.")] = "",
    security_only: Annotated[
        bool, typer.Option("--security-only", help="Omit object access events, unless access was denied.")
    ] = False,
    from_start: Annotated[
        bool, typer.Option("--from-start", help="Start from the oldest available record instead of the next new one.")
    ] = False,
    max_message_bytes: MessageBytesOption = None,
    allow_network: NetworkOption = None,
    ca: AuthorityOption = None,
    replace: Annotated[
        bool, typer.Option("--replace", help="Replace an existing sink with this name, and resume from its position.")
    ] = False,
) -> None:
    """Add a sink that receives the audit log. Its secret is stored encrypted and is never shown again."""
    if "@" in endpoint or "?" in endpoint:
        raise InvalidArgument("siem.bad_sink", "the endpoint must not contain a secret", hint="see --secret-file")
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
    info = client.change(client.siem.AddSink, request)
    text = (
        f"sink {info.name} at {info.endpoint} receives {_describe_filter(info)} records, "
        f"starting at record {info.next_sequence}"
    )
    sink.print_result(as_document(info), f"{text}\nnext: dwctl security siem test {info.name}")
    if info.message_bytes_max:
        sink.note(f"messages are truncated to {info.message_bytes_max:,} bytes; see --max-message-bytes")
    if kind in {"syslog", "cef"}:
        sink.note("syslog has no acknowledgments; if the receiver crashes, fill gaps with `dwctl audit export`")
    elif kind == "splunk":
        sink.note("Splunk responds before indexing; if it crashes, fill gaps with `dwctl audit export`")


@app.command("list", epilog="Example: dwctl security siem list")
def list_(client: Client, sink: Output) -> None:
    """List sinks with their backlog and errors."""
    reply = client.ask(client.siem.ListSinks, client.siem_pb.ListSinksRequest())
    columns = (
        "name",
        "kind",
        Column(name="endpoint", rank=1),
        Column(name="takes", rank=2),
        Column(name="behind", is_number=True),
        Column(name="state", is_state=True),
    )
    out = sink
    out.table(table("sinks", columns, map(_format_row, reply.sinks)), as_document(reply))
    for info in reply.sinks:
        if info.failure:
            out.note(f"{info.name} has been failing since {format_utc(info.failing_since_unix_ms)}: {info.failure}")
    if not reply.sinks:
        out.note("no sinks are configured; see `dwctl security siem add --help`")


@app.command(epilog="Example: dwctl security siem remove soc --yes")
def remove(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Remove a sink and its secret. Records not yet delivered will not be sent."""
    confirm(f"Remove sink {name} and its secret? It will receive no more records.", yes=yes, name=name)
    client.change(client.siem.RemoveSink, client.siem_pb.RemoveSinkRequest(name=name))
    sink.print_result({"removed": name}, f"removed sink {name}")


@app.command("test", epilog="Example: dwctl security siem test soc")
def try_out(sink: Output, name: NameArgument, context: ContextOption = None) -> None:
    """Send a test event to a sink. Exits 1 if delivery fails."""
    with admin(context) as client:
        reply = client.change(client.siem.TestSink, client.siem_pb.TestSinkRequest(name=name))
    text = f"failed: {reply.failure}" if reply.failure else "accepted the event siem:Test"
    sink.print_result(as_document(reply), f"sink {name} {text}")
    if reply.failure:
        raise typer.Exit(Exit.FAILED)


def _format_row(sink: siem_pb2.Sink) -> tuple[str, ...]:
    behind = f"{sink.behind:,}" if sink.HasField("behind") else "unknown"
    return sink.name, sink.kind, sink.endpoint, _describe_filter(sink), behind, "failing" if sink.failure else "ok"


def _describe_filter(sink: siem_pb2.Sink) -> str:
    return "security" if sink.security_only else "all"
