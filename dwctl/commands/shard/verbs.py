"""dwctl shard: gathers its verbs."""

from __future__ import annotations

import typer

from dwctl.commands.shard import changing, forecast, looking, mode

app = typer.Typer(no_args_is_help=True)
app.add_typer(looking.app)
app.add_typer(forecast.app)
app.add_typer(changing.app)
app.add_typer(mode.app, name="mode", help="When the cluster splits, merges and moves shards by itself.")
