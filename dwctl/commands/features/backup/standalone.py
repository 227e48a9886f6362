"""dwctl backup open, export and import: read a backup repository from this machine, without a cluster."""

from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.features.backup.repo import IdentityOption, exit_on_alarms
from dwctl.output import Output
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_bytes
lazy from dwctl.commands.features.backup import offline

PlaceArgument = Annotated[str, typer.Argument(help="A directory, or s3://bucket/prefix with the AWS_* variables set.")]


def open_(
    sink: Output,
    location: PlaceArgument,
    identity: IdentityOption,
    objects: Annotated[bool, typer.Option("--objects", help="List the objects; with --json, one per line.")] = False,
    extract: Annotated[
        Path | None, typer.Option(help="Extract the objects as files into this empty directory.")
    ] = None,
    verify: Annotated[bool, typer.Option("--verify", help="Verify the catalog and all data.")] = False,
    backup: Annotated[str, typer.Option(help="Read objects from this backup, such as b17.")] = "",
    at: Annotated[str, typer.Option(help="Read objects as of this time; default: latest.")] = "",
    bucket: Annotated[str, typer.Option(help="Only the objects of this bucket.")] = "",
    prefix: Annotated[str, typer.Option(help="Only keys with this prefix; requires --bucket.")] = "",
    skip_disabled_keys: Annotated[
        bool, typer.Option("--skip-disabled-keys", help="Skip objects that are encrypted with a disabled named key.")
    ] = False,
) -> None:
    """Read a repository without a cluster. Lists its backups by default."""
    if objects + bool(extract) + verify > 1 or (backup and at) or (prefix and not bucket):
        hint = (
            "pass only one of --objects, --extract and --verify, and only one of --backup and --at; --prefix "
            "requires --bucket"
        )
        raise InvalidArgument("backup.arguments", "invalid combination of options", hint=hint)
    if verify and (backup or at or bucket):
        raise InvalidArgument(
            "backup.arguments", "--verify reads the whole repository", hint="omit --backup, --at and --bucket"
        )
    opened, choice = offline.Opened(location, identity, sink), offline.Choice(backup, at, bucket, prefix)
    if extract:
        work = opened.extract(choice, extract, skip_disabled_keys=skip_disabled_keys)
    elif objects or any(choice):
        work = opened.list_objects(choice)
    else:
        work = opened.verify() if verify else opened.list_backups()
    exit_on_alarms(sink, offline.run(work))


def export(
    sink: Output,
    location: PlaceArgument,
    identity: IdentityOption,
    to: Annotated[Path, typer.Option(help="An empty directory for the volumes.")],
    volume_size: Annotated[str, typer.Option(help="Maximum size of each volume.")] = "1TB",
) -> None:
    """Export a repository to encrypted volumes with inventories and labels. No cluster is needed."""
    offline.run(offline.Opened(location, identity, sink).export(to, parse_bytes(volume_size)))


def import_(
    sink: Output,
    volumes: Annotated[list[Path], typer.Argument(help="Volume directories, in any order.")],
    identity: IdentityOption,
    to: Annotated[
        str, typer.Option(help="Where to rebuild the repository. If omitted, the volumes are only verified.")
    ] = "",
) -> None:
    """Verify volumes and rebuild a repository from them. No cluster is needed. Exits 1 while volumes are missing."""
    offline.run(offline.import_volumes(volumes, identity, to, sink))
