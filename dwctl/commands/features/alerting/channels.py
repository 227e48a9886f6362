"""dwctl alert channels and dwctl alert test: manage and test the channels that alerts are sent to.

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
from dwd.base.units import format_duration
from dwd.base.user_files import STANDARD_INPUT
lazy from dwd.pb.admin.v1 import alert_channels_pb2

app = typer.Typer(no_args_is_help=True)
NOBODY_IS_TOLD = "no notification channels are configured; see `dwctl alert channels add --help`"
TEST_EXAMPLE = "Example: dwctl alert test pager"
SEVERITIES = 3
Texts = list[str] | None
NameArgument = Annotated[str, typer.Argument(help="The channel's name.")]
KindArgument = Annotated[str, typer.Argument(help="pagerduty, opsgenie, slack, teams, discord, email or webhook.")]
SecretFileOption = Annotated[
    str | None,
    typer.Option(help="File with the routing key, API key, password or signing key; - reads standard input."),
]
UrlFileOption = Annotated[
    str | None, typer.Option(help="File with the Slack, Teams, Discord or webhook URL; - reads standard input.")
]
EndpointOption = Annotated[
    str,
    typer.Option(
        help="The mail server (smtp:// for STARTTLS, smtps:// or smtp+plain://), or an alternative vendor host."
    ),
]
SeverityOption = Annotated[
    Texts, typer.Option(help="Send alerts of this severity: info, warning, critical or none; default: all three.")
]
MatchOption = Annotated[
    Texts, typer.Option(help="Send only alerts with this label, such as node=n1 or 'node=~edge-*'.")
]
NetworkOption = Annotated[Texts, typer.Option(help="Allow an address in this private network, such as 10.1.0.0/16.")]
PriorityOption = Annotated[
    Texts, typer.Option(help="OpsGenie: map a severity to a priority, such as warning=P2; default: P1, P3 and P5.")
]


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
    reports: Annotated[bool, typer.Option("--reports", help="Also send reports, such as the SLO report.")] = False,
    endpoint: EndpointOption = "",
    allow_network: NetworkOption = None,
    ca: AuthorityOption = None,
    eu: Annotated[bool, typer.Option("--eu", help="PagerDuty, OpsGenie: use the EU service region.")] = False,
    team: Annotated[Texts, typer.Option(help="OpsGenie: notify this team.")] = None,
    schedule: Annotated[Texts, typer.Option(help="OpsGenie: notify whoever is on call in this schedule.")] = None,
    tag: Annotated[Texts, typer.Option(help="OpsGenie: add this tag.")] = None,
    priority: PriorityOption = None,
    heartbeat: Annotated[str, typer.Option(help="OpsGenie: ping this heartbeat every 30 s.")] = "",
    sender: Annotated[str, typer.Option("--from", help="Email: the sender address.")] = "",
    to: Annotated[Texts, typer.Option(help="Email: a recipient address.")] = None,
    user: Annotated[str, typer.Option(help="Email: authenticate as this user.")] = "",
    replace: Annotated[
        bool, typer.Option("--replace", help="Completely replace an existing channel with this name.")
    ] = False,
) -> None:
    """Add a notification channel. Its key or URL is stored encrypted and is never shown again."""
    if secret_file == url_file == STANDARD_INPUT:
        raise InvalidArgument(
            "alert.channel", "only one secret can be read from standard input", hint="pass a file for the other secret"
        )
    if "@" in endpoint or "?" in endpoint:
        raise InvalidArgument(
            "alert.channel", "--endpoint must not contain a secret", hint="use --url-file or --secret-file"
        )
    secret = read_option_secret("--secret-file", secret_file, code="alert.secret_file", code_if_empty="alert.channel")
    url = read_option_secret("--url-file", url_file, code="alert.secret_file", code_if_empty="alert.channel")
    priorities = dict(pair.partition("=")[::2] for pair in priority or ())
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
        severities=_split_commas(severity),
        matchers=match,
        reports=reports,
        networks=_split_commas(allow_network),
        authority=read_authority(ca),
        opsgenie=opsgenie if opsgenie.ListFields() else None,
        email=email if email.ListFields() else None,
        replace=replace,
    )
    added = client.change(client.alert_channels.AddAlertChannel, request)
    text = f"channel {added.name} sends {_describe_routing(added)} to {added.endpoint}"
    sink.print_result(as_document(added), f"{text}\nnext: dwctl alert test {added.name}")


@app.command("list", epilog="Example: dwctl alert channels list")
def list_(client: Client, sink: Output) -> None:
    """List notification channels. Secrets are not shown."""
    reply = client.ask(client.alert_channels.ListAlertChannels, client.alert_channels_pb.ListAlertChannelsRequest())
    columns = ("name", "kind", Column(name="endpoint", rank=1), "takes")
    rows = ((channel.name, channel.kind, channel.endpoint, _describe_routing(channel)) for channel in reply.channels)
    sink.table(table("channels", columns, rows), as_document(reply))
    if not reply.channels:
        sink.note(NOBODY_IS_TOLD)


@app.command(epilog="Example: dwctl alert channels show pager")
def show(client: Client, sink: Output, name: NameArgument) -> None:
    """Show a notification channel. Secrets are not shown."""
    request = client.alert_channels_pb.GetAlertChannelRequest(name=name)
    channel = client.ask(client.alert_channels.GetAlertChannel, request)
    opsgenie, email = channel.opsgenie, channel.email
    facts = {
        "name": channel.name,
        "kind": channel.kind,
        "endpoint": channel.endpoint,
        "receives": _describe_routing(channel),
        "networks": ", ".join(channel.networks),
        "authority": "custom CA" if channel.own_authority else "",
        "teams": ", ".join(opsgenie.teams),
        "schedules": ", ".join(opsgenie.schedules),
        "tags": ", ".join(opsgenie.tags),
        "priorities": ", ".join(map("=".join, sorted(opsgenie.priorities.items()))),
        "heartbeat": opsgenie.heartbeat,
        "from": email.sender,
        "to": ", ".join(email.recipients),
        "user": email.user,
        "changed": f"{format_utc(channel.changed_unix_ms)} by {channel.changed_by}",
    }
    sink.print_result(as_document(channel), "\n".join(f"{key:<12}{text}" for key, text in facts.items() if text))


@app.command(epilog="Example: dwctl alert channels remove pager --yes")
def remove(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Remove a channel and its secrets. Open incidents at the vendor stay open."""
    confirm(f"Remove channel {name} and its secrets? It will receive no more alerts.", yes=yes, name=name)
    request = client.alert_channels_pb.RemoveAlertChannelRequest(name=name)
    client.change(client.alert_channels.RemoveAlertChannel, request)
    sink.print_result({"removed": name}, f"removed channel {name}")
    sink.note("open incidents at the vendor stay open; resolve them there")


def send_test_alert(
    sink: Output,
    channels: Annotated[Texts, typer.Argument(help="The channels to test.")] = None,
    every: Annotated[bool, typer.Option("--all", help="Test every channel.")] = False,
    severity: Annotated[str, typer.Option(help="Severity of the test alert: info, warning or critical.")] = "info",
    leave_open: Annotated[
        bool, typer.Option("--leave-open", help="Leave the test alert open, so that it can page someone.")
    ] = False,
    context: ContextOption = None,
) -> None:
    """Send a test alert to channels, then resolve it. Exits 1 if any delivery fails."""
    if bool(channels) == every:
        raise InvalidArgument(
            "alert.test", "specify either channel names or --all", hint="see `dwctl alert channels list`"
        )
    with admin(context) as client:
        pb = client.alert_channels_pb
        request = pb.TestAlertChannelsRequest(names=channels, severity=severity, leave_open=leave_open)
        reply = client.change(client.alert_channels.TestAlertChannels, request)
    columns = ("channel", Column(name="outcome", is_state=True), Column(name="took", rank=1), "reason")
    rows = (
        (result.channel, result.outcome, format_duration(result.seconds), result.reason or "-")
        for result in reply.results
    )
    sink.table(table("channels", columns, rows), as_document(reply))
    for result in reply.results:
        if result.hint:
            sink.note(f"{result.channel}: {result.hint}")
    after = "resolve it at the vendor" if leave_open else "real alerts can be sent by any node"
    sink.note(f"{reply.node} sent the test; {after}" if reply.results else NOBODY_IS_TOLD)
    if not reply.results or any(result.outcome != "delivered" for result in reply.results):
        raise typer.Exit(Exit.FAILED)


def _split_commas(texts: Texts) -> list[str]:
    return [part for text in texts or () for part in text.split(",")]


def _describe_routing(channel: alert_channels_pb2.AlertChannel) -> str:
    alerts = ""
    if channel.severities:
        alerts = "all alerts" if len(channel.severities) == SEVERITIES else f"{' and '.join(channel.severities)} alerts"
        alerts += f" with {' '.join(channel.matchers)}" if channel.matchers else ""
    return ", and ".join(filter(None, (alerts, "reports" if channel.reports else ""))) or "only escalations"
