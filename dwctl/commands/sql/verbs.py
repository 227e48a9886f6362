"""dwctl sql: gathers its verbs."""

from __future__ import annotations

import typer

from dwctl.commands.sql import query, watching

app = typer.Typer(epilog='Example: dwctl sql "select count(*) from objects"; dwctl sql history')
app.add_typer(query.app)
app.add_typer(watching.app)
