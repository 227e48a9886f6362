"""The command `dwd quickstart`."""

import os
import signal
import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwd.base.escaping import quote_for_shell
from dwd.node.commands.common import print_line
from dwd.runtime.importing import speed_up_imports

if TYPE_CHECKING:
    from dwd.node.config.settings import Settings
    from dwd.node.setup.desired_state import DesiredState


def quickstart(
    *,
    directory: Annotated[
        Path | None, typer.Option("--dir", help="Directory of the store; default: ~/.local/share/dwd.")
    ] = None,
    s3: Annotated[str, typer.Option(help="Address for S3 clients; default: 127.0.0.1:7480.")] = "",
    admin: Annotated[str, typer.Option(help="Address of the REST API and the console; default: 127.0.0.1:7490.")] = "",
    grpc: Annotated[str, typer.Option(help="Address for dwctl and other nodes; default: 127.0.0.1:7400.")] = "",
    minio_compatible: Annotated[
        bool, typer.Option("--minio-compatible", help="Create a store that follows MinIO where it differs from AWS.")
    ] = False,
    as_minio: Annotated[
        bool, typer.Option("--as-minio", help="Create a store that also has MinIO's policies and serves `mc admin`.")
    ] = False,
) -> None:
    """Run a single-node store for personal use, and create it if it does not exist.

    It keeps one copy of each object, so a disk failure loses the data. More nodes can join later.

    Every start sets up the key in DWD_QUICKSTART_ACCESS_KEY and DWD_QUICKSTART_SECRET_KEY, creates the buckets in
    DWD_QUICKSTART_BUCKETS, and applies the configuration file named by DWD_QUICKSTART_APPLY.
    """
    exit_on_sigterm()
    with speed_up_imports():
        from dwd.node.setup.desired_state import read_desired_state
        from dwd.node.setup.quickstart import default_folder, prepare_store
        from dwd.runtime.clock import SystemClock, SystemRng

    folder = (directory or default_folder(os.environ)).absolute()
    listen = {key: address for key, address in (("s3", s3), ("admin", admin), ("grpc", grpc)) if address}
    desired = read_desired_state(os.environ)
    settings = prepare_store(
        folder,
        listen,
        os.environ,
        clock=SystemClock(),
        rng=SystemRng(),
        minio_compatible=minio_compatible,
        as_minio=as_minio,
        first_key=desired.key,
    )
    run_store(folder, settings, desired)


def exit_on_sigterm() -> None:
    """Handles SIGTERM until the daemon does, because a container's process 1 has no default handlers."""
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})


def run_store(folder: Path, settings: Settings, desired: DesiredState, *, quiet: bool = False) -> None:
    """Runs the daemon of a prepared store, sets the store up, and exits when the daemon stops."""
    with speed_up_imports():
        from dwd.node.main import run_daemon
        from dwd.node.setup.desired_state import DesiredState
        from dwd.node.setup.owner_certificate import find_due_certificate
        from dwd.node.setup.provisioning import provision
        from dwd.node.setup.quickstart import CONFIG
        from dwd.runtime.clock import SystemClock
        from dwd.runtime.notify import create_notifier

    is_set_up = desired == DesiredState() and find_due_certificate(folder, SystemClock()) is None
    set_up = None if is_set_up else partial(provision, folder, settings, desired)
    notifier = create_notifier(os.environ, greet=lambda: None if quiet else _print_welcome(folder, settings, desired))
    sys.exit(run_daemon(settings, config=folder / CONFIG, notifier=notifier, set_up=set_up))


def _print_welcome(folder: Path, own: Settings, desired: DesiredState) -> None:
    from dwd.node.setup.quickstart import ENV, local_console_url, local_s3_url, read_effective_settings
    from dwd.runtime.portable import exists

    settings = read_effective_settings(own)
    paragraphs = [f"dwd is serving S3 at {local_s3_url(settings)}, from {folder}"]
    if settings.console.enabled:
        how = "Sign in with an access key, or run" if settings.console.users else "To sign in, run"
        paragraphs.append(f"The console is at {local_console_url(settings)}. {how} `dwctl console`.")
    if settings.advertise.is_loopback and len(settings.devices) == 1:
        paragraphs.append(
            "One node with one disk keeps one copy of each object (profile none). If the disk fails, all data is lost."
        )
    paragraphs.append(
        "`dwctl cluster status` says what a failure would cost. To add disks, nodes or a standby: `dwctl help grow`"
    )
    if exists(folder / ENV):  # a node that has joined has no keys of its own
        commands = (f". {quote_for_shell(folder / ENV)}", "aws s3 mb s3://photos", "dwctl cluster status")
        paragraphs.append("\n  ".join(("In another terminal:", *commands)))
    print_line("\n\n".join((*paragraphs, "Press Ctrl-C to stop the store. Run the same command to start it again.")))
    if desired.volumes:  # Testcontainers and scripts wait for this line of MinIO
        print_line(f"\nAPI: {local_s3_url(settings)}")
