"""dwctl sql: gathers its verbs."""

from __future__ import annotations

import typer

from dwctl.commands.sql import query, table, watching

app = typer.Typer(epilog='Example: dwctl sql "select count(*) from objects"; dwctl sql history')
app.add_typer(query.app)
app.add_typer(watching.app)
app.add_typer(table.app, name="table", help="Views, by which queries name files: create, list, show, drop.")
