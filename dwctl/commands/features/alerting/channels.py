"""dwctl alert channels, and dwctl alert test: where alerts are sent to. No secret is ever an argument."""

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
from dwd.base.units import format_duration
from dwd.base.user_files import STANDARD_INPUT

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import alert_channels_pb2

app = typer.Typer(no_args_is_help=True)
NOBODY_IS_TOLD = "nobody is told of alerts: see `dwctl alert channels add --help`"
TEST_EXAMPLE = "Example: dwctl alert test pager"
SEVERITIES = 3
Texts = list[str] | None
NameArgument = Annotated[str, typer.Argument(help="The channel's name.")]
KindArgument = Annotated[str, typer.Argument(help="pagerduty, opsgenie, slack, teams, discord, email or webhook.")]
SecretFileOption = Annotated[
    str | None, typer.Option(help="A file with the routing key, API key, password or signing key; - is standard input.")
]
UrlFileOption = Annotated[
    str | None, typer.Option(help="A file with the URL of Slack, Teams, Discord or a webhook; - is standard input.")
]
EndpointOption = Annotated[
    str, typer.Option(help="The mail server: smtp:// (STARTTLS), smtps:// or smtp+plain://. Or a vendor's other host.")
]
SeverityOption = Annotated[
    Texts, typer.Option(help="Take alerts of this severity: info, warning, critical or none; default: all three.")
]
MatchOption = Annotated[Texts, typer.Option(help="Take only alerts with this label, like node=n1 or 'node=~edge-*'.")]
NetworkOption = Annotated[Texts, typer.Option(help="Its address may lie in this private network, like 10.1.0.0/16.")]
PriorityOption = Annotated[Texts, typer.Option(help="OpsGenie: like warning=P2; default: P1, P3 and P5.")]


@app.command(epilog="Example: dwctl alert channels add pager pagerduty --secret-file key.txt --severity critical")
def add(
    client: Client,
    sink: Output,
    name: NameArgument,
    kind: KindArgument,
    secret_file: SecretFileOption = None,
    url_file: UrlFileOption = None,
    severity: SeverityOption = None,
    match: MatchOption = None,
    reports: Annotated[bool, typer.Option("--reports", help="Take reports too, such as that of SLOs.")] = False,
    endpoint: EndpointOption = "",
    allow_network: NetworkOption = None,
    ca: AuthorityOption = None,
    eu: Annotated[bool, typer.Option("--eu", help="PagerDuty, OpsGenie: the account is in Europe.")] = False,
    team: Annotated[Texts, typer.Option(help="OpsGenie: tell this team.")] = None,
    schedule: Annotated[Texts, typer.Option(help="OpsGenie: tell who is on call in this schedule.")] = None,
    tag: Annotated[Texts, typer.Option(help="OpsGenie: add this tag.")] = None,
    priority: PriorityOption = None,
    heartbeat: Annotated[str, typer.Option(help="OpsGenie: ping this heartbeat every 30 s.")] = "",
    sender: Annotated[str, typer.Option("--from", help="E-mail: the sender's address.")] = "",
    to: Annotated[Texts, typer.Option(help="E-mail: a recipient's address.")] = None,
    user: Annotated[str, typer.Option(help="E-mail: sign in as this user.")] = "",
    replace: Annotated[bool, typer.Option("--replace", help="Replace the channel of this name as a whole.")] = False,
) -> None:
    """Add a channel that alerts are sent through. Its key or URL is kept sealed, and never shown again."""
    if secret_file == url_file == STANDARD_INPUT:
        raise InvalidArgument("alert.channel", "only one secret can come from standard input", hint="use a file")
    if "@" in endpoint or "?" in endpoint:
        raise InvalidArgument("alert.channel", "--endpoint takes no secret", hint="see --url-file and --secret-file")
    secret = read_option_secret("--secret-file", secret_file, code="alert.secret_file", code_if_empty="alert.channel")
    url = read_option_secret("--url-file", url_file, code="alert.secret_file", code_if_empty="alert.channel")
    priorities = dict(one.partition("=")[::2] for one in priority or ())
    pb = client.alert_channels_pb
    opsgenie = pb.OpsGenieOptions(teams=team, schedules=schedule, tags=tag, priorities=priorities, heartbeat=heartbeat)
    email = pb.EmailOptions(sender=sender, recipients=to, user=user)
    request = pb.AddAlertChannelRequest(
        name=name,
        kind=kind,
        secret=secret,
        secret_url=url,
        endpoint=endpoint,
        eu=eu,
        severities=_split(severity),
        matchers=match,
        reports=reports,
        networks=_split(allow_network),
        authority=read_authority(ca),
        opsgenie=opsgenie if opsgenie.ListFields() else None,
        email=email if email.ListFields() else None,
        replace=replace,
    )
    made = client.change(client.alert_channels.AddAlertChannel, request)
    text = f"channel {made.name} sends to {made.endpoint} and takes {_takes(made)}\nnext: dwctl alert test {made.name}"
    sink.value(as_document(made), text)


@app.command("list", epilog="Example: dwctl alert channels list")
def list_(client: Client, sink: Output) -> None:
    """List the channels, without their secrets."""
    found = client.ask(client.alert_channels.ListAlertChannels, client.alert_channels_pb.ListAlertChannelsRequest())
    columns = ("name", "kind", Column(name="endpoint", rank=1), "takes")
    rows = ((one.name, one.kind, one.endpoint, _takes(one)) for one in found.channels)
    sink.table(table("channels", columns, rows), as_document(found))
    if not found.channels:
        sink.note(NOBODY_IS_TOLD)


@app.command(epilog="Example: dwctl alert channels show pager")
def show(client: Client, sink: Output, name: NameArgument) -> None:
    """Show a channel, without its secrets."""
    request = client.alert_channels_pb.GetAlertChannelRequest(name=name)
    found = client.ask(client.alert_channels.GetAlertChannel, request)
    opsgenie, email = found.opsgenie, found.email
    facts = {
        "name": found.name,
        "kind": found.kind,
        "endpoint": found.endpoint,
        "takes": _takes(found),
        "networks": ", ".join(found.networks),
        "authority": "its own" if found.own_authority else "",
        "teams": ", ".join(opsgenie.teams),
        "schedules": ", ".join(opsgenie.schedules),
        "tags": ", ".join(opsgenie.tags),
        "priorities": ", ".join(map("=".join, sorted(opsgenie.priorities.items()))),
        "heartbeat": opsgenie.heartbeat,
        "from": email.sender,
        "to": ", ".join(email.recipients),
        "user": email.user,
        "changed": f"{when(found.changed_unix_ms)} by {found.changed_by}",
    }
    sink.value(as_document(found), "\n".join(f"{key:<12}{text}" for key, text in facts.items() if text))


@app.command(epilog="Example: dwctl alert channels remove pager --yes")
def remove(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Remove a channel and its secrets. Incidents that are open at its vendor stay open."""
    confirm(f"Remove channel {name} and its secrets? It is told of no more alerts.", yes=yes, name=name)
    request = client.alert_channels_pb.RemoveAlertChannelRequest(name=name)
    client.change(client.alert_channels.RemoveAlertChannel, request)
    sink.value({"removed": name}, f"removed channel {name}")
    sink.note("incidents that are open at its vendor stay open: resolve them there")


def try_out(
    sink: Output,
    channels: Annotated[Texts, typer.Argument(help="The channels to try.")] = None,
    every: Annotated[bool, typer.Option("--all", help="Try every channel.")] = False,
    severity: Annotated[str, typer.Option(help="The severity of the test: info, warning or critical.")] = "info",
    leave_open: Annotated[
        bool, typer.Option("--leave-open", help="Do not resolve it, so that it can page somebody.")
    ] = False,
    context: ContextOption = None,
) -> None:
    """Send a test alert through channels, and resolve it. The exit code is 1 unless all of them took it."""
    if bool(channels) == every:
        raise InvalidArgument("alert.test", "name channels, or say --all", hint="see `dwctl alert channels list`")
    with admin(context) as client:
        pb = client.alert_channels_pb
        request = pb.TestAlertChannelsRequest(names=channels, severity=severity, leave_open=leave_open)
        found = client.change(client.alert_channels.TestAlertChannels, request)
    columns = ("channel", Column(name="outcome", is_state=True), Column(name="took", rank=1), "reason")
    rows = ((one.channel, one.outcome, format_duration(one.seconds), one.reason or "-") for one in found.results)
    sink.table(table("channels", columns, rows), as_document(found))
    for one in found.results:
        if one.hint:
            sink.note(f"{one.channel}: {one.hint}")
    after = "resolve it at the vendor" if leave_open else "any node may send alerts"
    sink.note(f"{found.node} sent the test; {after}" if found.results else NOBODY_IS_TOLD)
    if not found.results or any(one.outcome != "delivered" for one in found.results):
        raise typer.Exit(Exit.FAILED)


def _split(texts: Texts) -> list[str]:
    return [part for text in texts or () for part in text.split(",")]


def _takes(channel: alert_channels_pb2.AlertChannel) -> str:
    alerts = ""
    if channel.severities:
        alerts = "all alerts" if len(channel.severities) == SEVERITIES else f"{' and '.join(channel.severities)} alerts"
        alerts += f" with {' '.join(channel.matchers)}" if channel.matchers else ""
    return ", and ".join(filter(None, (alerts, "reports" if channel.reports else ""))) or "only escalations"
