"""Registers the subcommands of `dwctl compliance`."""

import typer

from dwctl.commands.features.compliance import (
    classes,
    controls,
    crypto,
    disposal,
    evidence,
    frameworks,
    people,
    review,
    totp,
)

app = typer.Typer(no_args_is_help=True)
app.add_typer(frameworks.app)
app.add_typer(people.keys, name="key")
app.add_typer(people.grants, name="grant")
app.add_typer(people.glass, name="break-glass")
app.add_typer(totp.app, name="totp")
app.add_typer(classes.app)
app.add_typer(disposal.app)
app.add_typer(crypto.app)
app.add_typer(controls.app)
app.add_typer(evidence.app)
app.add_typer(review.app, name="review", help="Manage access reviews: list, open, attest, expire, cancel, history.")
