"""Registers the subcommands of dwctl shard."""

import typer

from dwctl.commands.cluster.shard import changes, mode, status

app = typer.Typer(no_args_is_help=True)
app.add_typer(status.app)
app.add_typer(changes.app)
app.add_typer(mode.app, name="mode", help="Control automatic shard splits, merges and moves.")
