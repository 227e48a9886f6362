"""dwctl backup open, export and import: the verbs that read a repository from this machine, without a cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.features.backup.repo import IdentityOption, sound_alarms
from dwctl.output import Output
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_bytes

PlaceArgument = Annotated[str, typer.Argument(help="A directory, or s3://bucket/prefix with the AWS_* variables set.")]


def open_(
    sink: Output,
    location: PlaceArgument,
    identity: IdentityOption,
    objects: Annotated[bool, typer.Option("--objects", help="List the objects; with --json, one a line.")] = False,
    extract: Annotated[Path | None, typer.Option(help="Write the objects as files into this empty directory.")] = None,
    verify: Annotated[bool, typer.Option("--verify", help="Check the catalogue and every byte.")] = False,
    backup: Annotated[str, typer.Option(help="Take the objects of this backup, such as b17.")] = "",
    at: Annotated[str, typer.Option(help="Take the objects as of this time; default: latest.")] = "",
    bucket: Annotated[str, typer.Option(help="Only the objects of this bucket.")] = "",
    prefix: Annotated[str, typer.Option(help="Only the keys of that bucket that begin so.")] = "",
    skip_disabled_keys: Annotated[
        bool, typer.Option("--skip-disabled-keys", help="Extract no objects under disabled named keys.")
    ] = False,
) -> None:
    """Read a repository without a cluster. This lists its backups unless an option asks for something else."""
    from dwctl.commands.features.backup import offline

    if objects + bool(extract) + verify > 1 or (backup and at) or (prefix and not bucket):
        hint = "say one of --objects, --extract and --verify; --backup or --at; and --bucket with --prefix"
        raise InvalidArgument("backup.arguments", "these options do not go together", hint=hint)
    if verify and (backup or at or bucket):
        raise InvalidArgument("backup.arguments", "--verify reads the whole repository", hint="leave the others out")
    opened, choice = offline.Opened(location, identity, sink), offline.Choice(backup, at, bucket, prefix)
    if extract:
        work = opened.extract(choice, extract, skip_disabled_keys=skip_disabled_keys)
    elif objects or any(choice):
        work = opened.list_objects(choice)
    else:
        work = opened.verify() if verify else opened.list_backups()
    sound_alarms(sink, offline.run(work))


def export(
    sink: Output,
    location: PlaceArgument,
    identity: IdentityOption,
    to: Annotated[Path, typer.Option(help="An empty directory for the volumes.")],
    volume_size: Annotated[str, typer.Option(help="The most that one volume holds.")] = "1TB",
) -> None:
    """Copy a repository into encrypted volumes with inventories and labels. This needs no cluster."""
    from dwctl.commands.features.backup import offline

    offline.run(offline.Opened(location, identity, sink).export(to, parse_bytes(volume_size)))


def import_(
    sink: Output,
    volumes: Annotated[list[Path], typer.Argument(help="The directories of some volumes, in any order.")],
    identity: IdentityOption,
    to: Annotated[str, typer.Option(help="Where the repository is put together. Without it nothing is copied.")] = "",
) -> None:
    """Verify volumes, and put a repository together from them. This needs no cluster."""
    from dwctl.commands.features.backup import offline

    offline.run(offline.import_volumes(volumes, identity, to, sink))
