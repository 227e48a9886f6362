"""dwctl cluster tier: shows and changes the customer tier, a preset that supplies the defaults of other settings."""

from typing import Annotated

import typer

from dwctl.commands.cluster.settings.changes import TIER_SETTING, ReasonOption, change_settings
from dwctl.jobs import DryRunFlag
from dwctl.output import Output
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import table
from dwd.base.policy import TIERS

app = typer.Typer(
    name="tier", help="Show or set the customer tier, which determines setting defaults.", no_args_is_help=True
)


@app.command(epilog="Example: dwctl cluster tier show")
def show(client: Client, sink: Output) -> None:
    """Show the tier and the settings that it determines."""
    reply = client.ask(client.settings.ListClusterSettings, client.settings_pb.ListClusterSettingsRequest())
    tier = next(setting for setting in reply.settings if setting.name == TIER_SETTING)
    from_tier = [setting for setting in reply.settings if setting.source == "tier"]
    document = {"tier": tier.value, "settings": [as_document(setting) for setting in from_tier]}
    rows = [(setting.name, setting.source, setting.value) for setting in (tier, *from_tier)]
    sink.table(table("settings", ("setting", "from", "value"), rows), document)


@app.command("set", epilog="Example: dwctl cluster tier set enterprise --dry-run")
def set_(
    client: Client,
    sink: Output,
    tier: Annotated[str, typer.Argument(help=f"One of {', '.join(TIERS)}.")],
    reason: ReasonOption = "",
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
) -> None:
    """Change the tier. First shows every affected setting, and how buckets will store new objects."""
    request = client.settings_pb.SettingsChangeRequest(reason=reason)
    request.wishes.add(name=TIER_SETTING, value=tier)
    question = f"Change the tier to {tier}?"
    change_settings(client, sink, request, question=question, dry_run=dry_run, yes=yes)
