"""Writes the dwd.toml of `dwd server`. Every start does, because MinIO's options may change between starts."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.user_files import read_keys, read_text
from dwd.net.http.reserved_port import list_reserved_ports
from dwd.node.config.check import check_listeners
from dwd.node.config.faults import build_config_error
from dwd.node.setup.minio_volumes import DEVICE, are_on_one_file_system, list_names, prepare_volume
from dwd.node.setup.quickstart import AS_MINIO_MARK, CONFIG, load_draft
from dwd.runtime import portable
from dwd.runtime.private_files import write_private

_AUTHORITIES = "authorities.pem"
_DEVICE_HEADER = "[[device]]"
_DEFAULTS = {
    "node.name": "n1",
    "listen.s3": ":9000",
    "s3.any_region": "true",
    "s3.start_wait_seconds": "25",  # most clients give up their retries sooner than a busy machine starts
    "console.users": "true",
    "rest.published_on_loopback": "true",
    "telemetry.log_level": "warning",
}


def read_certificates(certs_dir: Path | None, folder: Path) -> tuple[dict[str, str], bytes]:
    """Returns the TLS settings for MinIO's directory of certificates, and the CA certificates in it.

    Raises InvalidArgument rather than serve plain HTTP where TLS may have been meant. `folder` is the store's.
    """
    directory = (certs_dir or Path(os.path.expanduser("~/.minio/certs"))).absolute()  # noqa: PTH111 - never raises
    certificate, key = directory / "public.crt", directory / "private.key"
    settings: dict[str, str] = {}
    try:
        if not (os.path.lexists(directory) if certs_dir is None else portable.exists(directory)):
            if certs_dir and portable.exists(folder / CONFIG) and certificate.name in read_text(folder / CONFIG):
                message = f"{directory} does not exist, and the store has served TLS so far"
                hint = "mount the certificates there; for plain HTTP, omit --certs-dir or name an empty directory"
                raise InvalidArgument("server.certificates", message, hint=hint)
            return {}, b""  # MinIO's Helm chart names a directory even without TLS
        entries = [path for path in directory.iterdir() if not path.name.startswith(".") and path.name != "CAs"]
        if any(key.name in list_names(path) for path in entries):
            hint = f"put one certificate for all names in {certificate}"
            raise InvalidArgument("server.certificates", f"{directory} has certificates in subdirectories", hint=hint)
        if certificate in entries or key in entries:
            for kind, path in (("certificate", certificate), ("key", key)):
                read_keys(path)
                settings |= {f"tls.s3_{kind}": str(path), f"tls.admin_{kind}": str(path)}
        authorities = [read_keys(path) for path in sorted(directory.glob("CAs/*")) if path.is_file()]
    except OSError as error:
        message = f"cannot read {error.filename or directory}: {error.strerror}"
        hint = f"user {os.geteuid()} must be able to read public.crt and private.key in --certs-dir"
        raise InvalidArgument("server.certificates", message, hint=hint) from None
    return settings, b"\n".join(text for text in authorities if b"BEGIN CERTIFICATE" in text)


def write_server_config(
    folder: Path, volumes: Sequence[Path], given: Mapping[str, str], authorities: bytes, environment: Mapping[str, str]
) -> None:
    """Checks the settings, creates the devices' directories, and writes the store's dwd.toml.

    Raises InvalidArgument, or SafetyRefused if the store had more directories.
    """
    values = {
        **_DEFAULTS,
        **given,
        "node.data_dir": str(folder / "data"),
        "node.identity_dir": str(folder / "identity"),
        # As with MinIO, any one directory may be deleted, even if they all share a file system.
        "blocks.metadata_copy": "always" if are_on_one_file_system(volumes) else "",
    }
    if values.get("console.url", "").startswith("https:") and "tls.admin_key" not in values:
        values["rest.tls_proxy"] = "true"
    if authorities:
        values["egress.ca_file"] = str(folder / _AUTHORITIES)
    text, config = _render_config(values, volumes), folder / CONFIG
    if faults := list(check_listeners(load_draft(text, environment), list_reserved_ports())):
        raise build_config_error("the server (see --address, --console-address and DWD_LISTEN_GRPC)", faults)
    _require_writable(folder)
    former_text = read_text(config) if portable.exists(config) else ""
    if (count := former_text.splitlines().count(_DEVICE_HEADER)) > len(volumes):
        hint = f"list them all; to give up a drained or failed one, first delete its {_DEVICE_HEADER} in {config}"
        raise SafetyRefused("server.fewer_directories", f"the store has {count} directories", hint=hint)
    for volume in volumes[count:]:
        _require_writable(volume / DEVICE)
    for volume in volumes:
        with suppress(OSError):  # the daemon reports a failed disk, and serves from the others
            prepare_volume(volume)
    if text != former_text:
        write_private(config, text.encode())
    if not portable.exists(folder / AS_MINIO_MARK):  # a metadata copy from before 2.0 lacks it
        write_private(folder / AS_MINIO_MARK, b"")
    if authorities:
        write_private(folder / _AUTHORITIES, authorities)


def _require_writable(path: Path) -> None:
    existing = next(parent for parent in (path, *path.parents) if os.path.exists(parent))  # noqa: PTH110 - never raises
    if not (portable.is_dir(existing) and os.access(existing, os.R_OK | os.W_OK | os.X_OK)):
        message = f"{existing} is not a directory that user {os.geteuid()} can write to"
        hint = "change its owner; in a container, you can also use the image whose tag ends in -root"
        raise InvalidArgument("server.directories", message, hint=hint)


def _render_config(values: Mapping[str, str], volumes: Sequence[Path]) -> str:
    lines = ["# Every start of `dwd server` rewrites this file. Change settings with DWD_ variables; see `dwd config`."]
    lines += [f"{name} = {json.dumps(value, ensure_ascii=False)}" for name, value in sorted(values.items()) if value]
    for volume in volumes:
        lines += ["", _DEVICE_HEADER, f"path = {json.dumps(str(volume / DEVICE), ensure_ascii=False)}"]
    return "\n".join(lines) + "\n"
