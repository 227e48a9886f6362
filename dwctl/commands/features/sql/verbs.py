"""Registers the subcommands of `dwctl sql`."""

import typer

from dwctl.commands.features.sql import activity, query, table

app = typer.Typer(epilog='Example: dwctl sql "select count(*) from objects"; dwctl sql history')
app.add_typer(query.app)
app.add_typer(activity.app)
app.add_typer(table.app, name="table", help="Manage views over files: create, list, show, drop.")
