"""dwctl settings: shows, changes, explains and rolls back cluster settings, and lists their history."""

from collections.abc import Iterator
from dataclasses import asdict
from typing import Annotated

import typer

from dwctl.commands.cluster.settings.changes import (
    NODES_NAMED,
    VERSION_MAX,
    IfVersionOption,
    ReasonOption,
    change_settings,
    describe_lagging_nodes,
    format_scoped_name,
)
from dwctl.jobs import DryRunFlag
from dwctl.output import Output
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import counted
lazy from dwd.pb.admin.v1 import settings_pb2

app = typer.Typer(no_args_is_help=True)

SettingArgument = Annotated[str, typer.Argument(help="Setting name from `dwctl settings list`.")]
OneSettingArgument = Annotated[str, typer.Argument(help="Only this setting.")]


@frozen
class Scope:
    """The scope of a setting's value. If all fields are empty, it is the whole cluster."""

    node: Annotated[str, typer.Option(help="Scope to this node.")] = ""
    bucket: Annotated[str, typer.Option(help="Scope to this bucket.")] = ""
    region: Annotated[str, typer.Option(help="Scope to data sent to this region.")] = ""


@app.command("list", epilog="Example: dwctl settings list --changed; dwctl settings list --node n2")
def list_(
    client: Client,
    sink: Output,
    changed: Annotated[bool, typer.Option("--changed", help="Only settings that differ from their defaults.")] = False,
    scope: Scope = Scope(),
) -> None:
    """List cluster settings with their values and sources.

    For the settings in a node's configuration file, use `dwctl config show`.
    """
    request = client.settings_pb.ListClusterSettingsRequest(**asdict(scope))
    reply = client.ask(client.settings.ListClusterSettings, request)
    shown = [setting for setting in reply.settings if not (changed and setting.source == "default")]
    rows = [(setting.name, setting.scope or "cluster", setting.source, setting.value) for setting in shown]
    document = {**as_document(reply), "settings": [as_document(setting) for setting in shown]}
    sink.table(table("settings", ("setting", "for", Column(name="from", rank=1), "value"), rows), document)
    sink.note(f"version {reply.version}; run `dwctl settings explain SETTING` for details")


@app.command(epilog="Example: dwctl settings get scrub.period; dwctl settings get heal.pace --node n2")
def get(client: Client, sink: Output, setting: SettingArgument, scope: Scope = Scope()) -> None:
    """Print only the effective value of a setting."""
    if not setting:
        raise InvalidArgument("settings.unknown", "the setting name is empty", hint="run `dwctl settings list`")
    request = client.settings_pb.ListClusterSettingsRequest(name=setting, **asdict(scope))
    reply = client.ask(client.settings.ListClusterSettings, request)
    sink.print_result({**as_document(reply.settings[0]), "version": reply.version}, reply.settings[0].value)


@app.command(
    "set",
    epilog="Example: dwctl settings set scrub.period 14; dwctl settings set heal.pace=20MiB scrub.period=30 --node n2",
)
def set_(
    client: Client,
    sink: Output,
    values: Annotated[list[str], typer.Argument(help="SETTING VALUE, or one or more SETTING=VALUE pairs.")],
    scope: Scope = Scope(),
    reason: ReasonOption = "",
    if_version: IfVersionOption = None,
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
) -> None:
    """Change settings atomically, and report which nodes applied them.

    Prompts for confirmation only if a change may lock out clients, has effects that a rollback cannot undo, or sets
    the tier.
    """
    pairs = _parse_pairs(values)
    request = client.settings_pb.SettingsChangeRequest(reason=reason, if_version=if_version)
    for name, value in pairs:
        request.wishes.add(name=name, value=value, **asdict(scope))
    change_settings(client, sink, request, dry_run=dry_run, yes=yes)


@app.command(epilog="Example: dwctl settings unset scrub.period; dwctl settings unset heal.pace --node n2")
def unset(
    client: Client,
    sink: Output,
    settings: Annotated[list[str], typer.Argument(help="One or more settings.")],
    scope: Scope = Scope(),
    reason: ReasonOption = "",
    if_version: IfVersionOption = None,
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
) -> None:
    """Remove an override, so that the cluster, tier or default value applies again."""
    request = client.settings_pb.SettingsChangeRequest(reason=reason, if_version=if_version)
    for name in settings:
        request.wishes.add(name=name, **asdict(scope))
    change_settings(client, sink, request, dry_run=dry_run, yes=yes)


@app.command(epilog="Example: dwctl settings explain heal.pace")
def explain(client: Client, sink: Output, setting: SettingArgument, scope: Scope = Scope()) -> None:
    """Show a setting's value, source and effect. Also shows when it last changed and whether every node uses it."""
    request = client.settings_pb.ExplainSettingRequest(name=setting, **asdict(scope))
    explanation = client.ask(client.settings.ExplainSetting, request)
    sink.print_result(as_document(explanation), "\n".join(explanation_lines(explanation)))


@app.command(epilog="Example: dwctl settings history; dwctl settings history heal.pace")
def history(
    client: Client,
    sink: Output,
    setting: OneSettingArgument = "",
    limit: Annotated[
        int, typer.Option(min=0, max=1_000, help="Number of versions to show; 0 shows all retained versions.")
    ] = 20,
) -> None:
    """List settings changes with their author and time, newest first."""
    request = client.settings_pb.ListSettingVersionsRequest(name=setting, limit=limit)
    reply = client.ask(client.settings.ListSettingVersions, request)
    columns = (
        Column(name="version", is_number=True),
        Column(name="when", rank=2),
        Column(name="by", rank=1),
        Column(name="reason", rank=3),
        "change",
    )
    rows = [
        (
            str(version.version),
            format_utc(version.changed_unix_ms),
            version.by,
            version.reason or "-",
            f"{format_scoped_name(change.name, change.scope)}: {change.before or 'unset'} -> {change.after or 'unset'}",
        )
        for version in reply.versions
        for change in version.changes
    ]
    sink.table(table("changes", columns, rows), as_document(reply))
    if reply.more:
        sink.note(f"pass --limit 0 to show earlier versions; you can roll back as far as version {reply.oldest}")


@app.command(epilog="Example: dwctl settings rollback heal.pace; dwctl settings rollback --to 12 --dry-run")
def rollback(
    client: Client,
    sink: Output,
    setting: OneSettingArgument = "",
    to: Annotated[
        int | None, typer.Option(min=0, max=VERSION_MAX, help="Version to roll back to; default: undo the last change.")
    ] = None,
    reason: ReasonOption = "",
    if_version: IfVersionOption = None,
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
) -> None:
    """Roll settings back to an earlier version.

    The rollback is atomic and creates a new version, so it can be undone too.
    """
    back = client.settings_pb.SettingsRollback(to=to, name=setting)
    request = client.settings_pb.SettingsChangeRequest(rollback=back, reason=reason, if_version=if_version)
    change_settings(client, sink, request, question="Roll back?", dry_run=dry_run, yes=yes)


def explanation_lines(found: settings_pb2.SettingExplanation) -> Iterator[str]:
    """Yields a human-readable explanation of the setting."""
    setting = found.setting
    yield f"{format_scoped_name(setting.name, setting.scope)} is {setting.value}"
    yield f"  {found.affects}"
    yield f"from       {_describe_source(setting.source, found.tier)}"
    if found.overridden:
        yield "overrides  " + ", ".join(
            f"{entry.value} from {_describe_source(entry.source, found.tier)}" for entry in found.overridden
        )
    if found.own_values:
        named = [f"{entry.value} for {entry.scope}" for entry in found.own_values[:NODES_NAMED]]
        more = len(found.own_values) - len(named)
        yield f"except     {', '.join(named)}" + (f", and {more} more" if more else "")
    yield f"since      {_describe_last_change(found)}"
    if found.since_reason:
        yield f"reason     {found.since_reason}"
    yield f"accepts    {found.allowed}" + (f"; can also be set per {found.per}" if found.per else "")
    if found.ineffective:
        yield f"no effect  {found.ineffective}"
    behind = [entry for entry in found.nodes if entry.state != "current"]
    confirmed = f"{len(found.nodes) - len(behind)} of {counted(len(found.nodes), 'node')}"
    yield f"in effect  {'not everywhere' if behind else 'yes'}: confirmed by {confirmed}"
    yield from describe_lagging_nodes(behind)


def _parse_pairs(words: list[str]) -> list[tuple[str, str]]:
    match words:
        case [name, value] if "=" not in name:
            return [(name, value)]
        case _ if all("=" in word for word in words):
            return [(name, value) for name, _, value in (word.partition("=") for word in words)]
        case _:
            hint = "use SETTING VALUE or SETTING=VALUE pairs, and quote values that contain spaces"
            raise InvalidArgument("settings.no_value", "each setting needs exactly one value", hint=hint)


def _describe_source(source: str, tier: str) -> str:
    return {"default": "the default", "tier": f"the {tier} tier"}.get(source, f"the {source}")


def _describe_last_change(explanation: settings_pb2.SettingExplanation) -> str:
    if explanation.since_version:
        return (
            f"{format_utc(explanation.since_unix_ms)}, version {explanation.since_version}, by {explanation.since_by}"
        )
    return format_utc(explanation.since_unix_ms) if explanation.since_unix_ms else "the start of the retained history"
