"""Gathers the verbs of `dwctl compliance`."""

from __future__ import annotations

import typer

from dwctl.commands.compliance import classes, crypto, disposal, frameworks, people

app = typer.Typer(no_args_is_help=True)
app.add_typer(frameworks.app)
app.add_typer(people.keys, name="key")
app.add_typer(people.grants, name="grant")
app.add_typer(people.glass, name="break-glass")
app.add_typer(classes.app)
app.add_typer(disposal.app)
app.add_typer(crypto.app)
