"""The command `dwd quickstart`."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwd.base.escaping import shell_word
from dwd.node.commands.common import say
from dwd.runtime.importing import importing

if TYPE_CHECKING:
    from dwd.node.config.settings import Settings


def quickstart(
    *,
    directory: Annotated[
        Path | None, typer.Option("--dir", help="Where the store lives; default: ~/.local/share/dwd.")
    ] = None,
    s3: Annotated[str, typer.Option(help="The address for S3 clients; default: 127.0.0.1:7480.")] = "",
    admin: Annotated[str, typer.Option(help="The address of REST and the console; default: 127.0.0.1:7490.")] = "",
    grpc: Annotated[str, typer.Option(help="The address for dwctl and later nodes; default: 127.0.0.1:7400.")] = "",
) -> None:
    """Run a store of one node for one person, and make it first if it is not there.

    It keeps one copy of each object, so it does not survive the loss of its disk. More nodes can join it later.
    """
    with importing():
        from dwd.node.main import run_daemon
        from dwd.node.setup.quickstart import default_folder, prepare
        from dwd.runtime.clock import SystemClock, SystemRng
        from dwd.runtime.notify import notifier_from

    folder = (directory or default_folder(os.environ)).absolute()
    listen = {key: address for key, address in (("s3", s3), ("admin", admin), ("grpc", grpc)) if address}
    settings = prepare(folder, listen, os.environ, clock=SystemClock(), rng=SystemRng())
    sys.exit(run_daemon(settings, notifier=notifier_from(os.environ, greet=lambda: _greet(folder, settings))))


def _greet(folder: Path, settings: Settings) -> None:
    from dwd.node.setup.quickstart import ENV, endpoint

    say(
        f"dwd serves S3 at {endpoint(settings)}, from {folder}\n"
        "\n"
        "One node with one disk keeps one copy of each object (profile none). If the disk fails, all is lost.\n"
        "To keep more copies, add disks or nodes: `dwctl help start-small-and-grow`\n"
        "\n"
        "In another terminal:\n"
        f"  . {shell_word(folder / ENV)}\n"
        "  aws s3 mb s3://photos\n"
        "  dwctl cluster status\n"
        "\n"
        "Ctrl-C stops the store. The same command starts it again."
    )
