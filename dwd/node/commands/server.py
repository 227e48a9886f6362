"""The command `dwd server`, which takes the command line of `minio server`."""

import asyncio
import os
import sys
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwd.base.escaping import escape_lines
from dwd.net.http.reserved_port import reserve_port
from dwd.node.commands.quickstart import exit_on_sigterm, run_store
from dwd.runtime.importing import speed_up_imports

if TYPE_CHECKING:
    from dwd.node.config.settings import Settings
    from dwd.node.setup.desired_state import DesiredState
    from dwd.node.setup.minio_variables import MinioVariables
    from dwd.runtime.config.values import Address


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
    join: Annotated[
        str, typer.Option(metavar="TOKEN", help="Join the cluster of this token, from `dwctl node invite`.")
    ] = "",
    quiet: Annotated[bool, typer.Option("--quiet", help="Do not print the welcome message.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Log in JSON, without the welcome message.")] = False,
    link: Annotated[Path | None, typer.Option(hidden=True)] = None,
    bitnami: Annotated[bool, typer.Option("--bitnami", hidden=True)] = False,
) -> None:
    """Run a store in place of `minio server`, and create it if it does not exist.

    A new store needs MINIO_ROOT_USER and MINIO_ROOT_PASSWORD. `dwctl help replace-minio` lists the other variables.
    """
    exit_on_sigterm()
    with ExitStack() as early_port:
        guess = os.environ.get("DWD_LISTEN_S3") or address or os.environ.get("MINIO_ADDRESS") or ":9000"
        reserved = _open_port(early_port, guess)
        with speed_up_imports():
            from dwd.node.setup.minio_server import read_certificates
            from dwd.node.setup.minio_variables import check_setting, read_minio_variables
            from dwd.node.setup.minio_volumes import find_store

        variables = read_minio_variables(os.environ, is_bitnami=bitnami)
        volumes = _choose_volumes(directories, variables, link)
        folder = find_store(volumes)
        tls, authorities = read_certificates(certs_dir, folder)
        values = {**variables.settings, **tls, "telemetry.log_format": "json" if as_json else ""}
        if address:
            values["listen.s3"] = check_setting("--address", "listen.s3", address)
        if console_address:
            values["listen.admin"] = check_setting("--console-address", "listen.admin", console_address)
        desired = replace(variables.desired, volumes=tuple(volumes))
        if join or desired.key is None:  # the webhooks are those of another node's variables
            desired = replace(desired, webhooks=desired.webhooks or None)
        settings = _prepare(folder, desired, values, authorities, join)
        if settings.listen.s3 != reserved:  # dwd.toml or a file of variables names another
            early_port.close()
        if variables.without_effect:
            _warn(f"these variables have no effect in dwd: {', '.join(variables.without_effect)}")
        if link is not None:
            _link_store(link, folder)
        run_store(folder, settings, desired, quiet=quiet or as_json)


def _choose_volumes(directories: list[str] | None, variables: MinioVariables, link: Path | None) -> list[Path]:
    from dwd.node.setup.minio_variables import require_parity
    from dwd.node.setup.minio_volumes import has_store, parse_volumes

    volumes = parse_volumes(directories or variables.volumes)
    if variables.volumes and not has_store(volumes):  # MinIO prefers the variable, and release 1.5 did not
        volumes = parse_volumes(variables.volumes)
    if link is not None and not has_store(volumes):  # the image of release 1.5 worked in the link's directory
        former = parse_volumes([str(link.parent / name) for name in directories or variables.volumes])
        volumes = former if has_store(former) else volumes
    require_parity(variables.parity, len(volumes))
    return volumes


def _prepare(folder: Path, desired: DesiredState, values: dict[str, str], authorities: bytes, token: str) -> Settings:
    """Updates the store's settings. A new store joins the token's cluster, or else creates one."""
    from dwd.net.pki import identity
    from dwd.net.pki.tokens import cluster_of_token
    from dwd.node.config.load import load
    from dwd.node.metadata_copy.automatic_restore import restore_if_lost
    from dwd.node.setup.given_key import note_given_key
    from dwd.node.setup.join import find_peer, join
    from dwd.node.setup.minio_server import write_server_config
    from dwd.node.setup.minio_variables import build_no_key_error
    from dwd.node.setup.minio_volumes import DEVICE, list_names, require_no_added_disks
    from dwd.node.setup.quickstart import CONFIG, prepare_store
    from dwd.runtime.clock import SystemClock, SystemRng
    from dwd.runtime.os_files import OsFiles

    clock, rng, config = SystemClock(), SystemRng(), folder / CONFIG
    is_new = not identity.exists(folder / "identity") and not any(list_names(path / DEVICE) for path in desired.volumes)
    if is_new and not token:
        require_no_added_disks(desired.volumes)
        if desired.key is None:
            raise build_no_key_error()
    peer = find_peer(token, clock) if is_new and token else None
    for name in write_server_config(folder, desired.volumes, values, authorities, os.environ, peer):
        _warn(f"an option or variable has replaced {name} in {config}")
    if token:
        settings = load(config, os.environ)
        restore_if_lost(settings, OsFiles(), config)
        if is_new and desired.key is not None:
            note_given_key(cluster_of_token(token), folder, settings, desired.key)
        asyncio.run(join(settings, token, clock=clock, rng=rng))
    return prepare_store(folder, {}, os.environ, clock=clock, rng=rng, as_minio=True, first_key=desired.key)


def _open_port(stack: ExitStack, address: str) -> Address | None:
    """Opens the S3 port before the slow imports, since many scripts do not wait for the server."""
    from dwd.runtime.config.values import Address

    with suppress(ValueError):  # the check of the settings reports it
        parsed = Address.parse(address)
        stack.enter_context(reserve_port(parsed.host, parsed.port))
        return parsed
    return None


def _link_store(link: Path, folder: Path) -> None:
    """Gives the store a fixed path, at which the image's health checks and dwctl find it."""
    try:
        link.unlink(missing_ok=True)
        link.symlink_to(folder)
    except OSError as error:
        _warn(f"cannot create {link}: {error.strerror}; run dwctl with --context {folder / 'operator'}")


def _warn(message: str) -> None:
    sys.stderr.write(f"warning: {escape_lines(message)}\n")
