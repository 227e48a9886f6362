"""dwctl upgrade: brings every node to another release while clients go on, and back again."""

import typer

from dwctl.commands.features.upgrade import launch, manage, migrations, regions

app = typer.Typer(no_args_is_help=True)
app.add_typer(launch.app)
app.add_typer(manage.app)
app.add_typer(migrations.app)
app.add_typer(regions.app, name="regions")
