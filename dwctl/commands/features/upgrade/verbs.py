"""dwctl upgrade: upgrades or rolls back all nodes while they keep serving clients."""

import typer

from dwctl.commands.features.upgrade import launch, manage, migrations, regions

app = typer.Typer(no_args_is_help=True)
app.add_typer(launch.app)
app.add_typer(manage.app)
app.add_typer(migrations.app)
app.add_typer(regions.app, name="regions")
