"""The command `dwd server`, which takes the command line of `minio server`."""

from __future__ import annotations

import os
import sys
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from dwd.base.escaping import escape_lines
from dwd.node.commands.quickstart import exit_on_sigterm, run_store
from dwd.runtime.importing import speed_up_imports


def server(
    directories: Annotated[
        list[str] | None, typer.Argument(help="One directory for each disk, or a range like /data{1...4}.")
    ] = None,
    *,
    address: Annotated[str, typer.Option(help="Address for S3 clients; default: :9000.")] = "",
    console_address: Annotated[
        str, typer.Option(help="Address of the console and the REST API; default: 127.0.0.1:7490.")
    ] = "",
    certs_dir: Annotated[
        Path | None,
        typer.Option("--certs-dir", "-S", help="Directory with public.crt and private.key; default: ~/.minio/certs."),
    ] = None,
    quiet: Annotated[bool, typer.Option("--quiet", help="Do not print the welcome message.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Log in JSON, without the welcome message.")] = False,
    link: Annotated[Path | None, typer.Option(hidden=True)] = None,
    bitnami: Annotated[bool, typer.Option("--bitnami", hidden=True)] = False,
) -> None:
    """Run a single-node store in place of `minio server`, and create it if it does not exist.

    MINIO_ROOT_USER and MINIO_ROOT_PASSWORD are required. `dwctl help replace-minio` lists the other variables.
    """
    exit_on_sigterm()
    with ExitStack() as early_port:
        _open_port(early_port, os.environ.get("DWD_LISTEN_S3") or address or os.environ.get("MINIO_ADDRESS") or ":9000")
        with speed_up_imports():
            from dwd.node.setup.minio_server import read_certificates, write_server_config
            from dwd.node.setup.minio_variables import check_setting, read_minio_variables, require_parity
            from dwd.node.setup.minio_volumes import find_store, has_store, parse_volumes
            from dwd.node.setup.quickstart import prepare_store
            from dwd.runtime.clock import SystemClock, SystemRng

        variables = read_minio_variables(os.environ, is_bitnami=bitnami)
        volumes = parse_volumes(directories or variables.volumes)
        if variables.volumes and not has_store(volumes):  # MinIO prefers the variable, and release 1.5 did not
            volumes = parse_volumes(variables.volumes)
        if link is not None and not has_store(volumes):  # the image of release 1.5 worked in the link's directory
            former = parse_volumes([str(link.parent / name) for name in directories or variables.volumes])
            volumes = former if has_store(former) else volumes
        require_parity(variables.parity, len(volumes))
        folder = find_store(volumes)
        tls, authorities = read_certificates(certs_dir, folder)
        values = {**variables.settings, **tls, "telemetry.log_format": "json" if as_json else "auto"}
        if address:
            values["listen.s3"] = check_setting("--address", "listen.s3", address)
        elif values.get("listen.s3") != os.environ.get("MINIO_ADDRESS") and "DWD_LISTEN_S3" not in os.environ:
            early_port.close()  # a file of variables names another
        if console_address:
            values["listen.admin"] = check_setting("--console-address", "listen.admin", console_address)
        write_server_config(folder, volumes, values, authorities, os.environ)
        if variables.without_effect:
            _warn(f"these variables have no effect in dwd: {', '.join(variables.without_effect)}")
        desired = replace(variables.desired, volumes=tuple(volumes))
        settings = prepare_store(
            folder, {}, os.environ, clock=SystemClock(), rng=SystemRng(), as_minio=True, first_key=desired.key
        )
        if link is not None:
            _link_store(link, folder)
        run_store(folder, settings, desired, quiet=quiet or as_json)


def _open_port(stack: ExitStack, address: str) -> None:
    """Opens the S3 port before the slow imports, since many scripts do not wait for the server."""
    from dwd.net.http.reserved_port import reserve_port
    from dwd.runtime.config.values import Address

    with suppress(ValueError):  # the check of the settings reports it
        parsed = Address.parse(address)
        stack.enter_context(reserve_port(parsed.host, parsed.port))


def _link_store(link: Path, folder: Path) -> None:
    """Gives the store a fixed path, at which the image's health checks and dwctl find it."""
    try:
        link.unlink(missing_ok=True)
        link.symlink_to(folder)
    except OSError as error:
        _warn(f"cannot create {link}: {error.strerror}; run dwctl with --context {folder / 'operator'}")


def _warn(message: str) -> None:
    sys.stderr.write(f"warning: {escape_lines(message)}\n")
