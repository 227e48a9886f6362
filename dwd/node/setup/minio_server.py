"""Brings the options of `dwd server` into the store's dwd.toml. Every start does, because they may change.

Invariant: a start changes only the lines that carry its comment, and those that an option sets now.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from dwd.base.errors import DwError, InvalidArgument, SafetyRefused
from dwd.base.user_files import read_keys, read_text
from dwd.net.http.reserved_port import list_reserved_ports
from dwd.node.config.check import check_listeners
from dwd.node.config.drafts import list_joining_values, load_draft
from dwd.node.config.faults import build_config_error
from dwd.node.config.running import load_cluster_texts
from dwd.node.config.settings_text import list_commented_keys, list_toml_values, set_toml_values
from dwd.node.metadata_copy.restore import read_copied_files
from dwd.node.setup.minio_volumes import DEVICE, are_on_one_file_system, list_names, prepare_volume
from dwd.node.setup.quickstart import AS_MINIO_MARK, CONFIG, CONFIG_HEAD, list_first_values
from dwd.objects.iam.stand_in import FIRST_SETTINGS
from dwd.runtime import portable
from dwd.runtime.config.paths import Paths
from dwd.runtime.config.sections import Node
from dwd.runtime.config.values import Address
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import write_private

_AUTHORITIES = "authorities.pem"
_FROM_OPTIONS = "every start of `dwd server` sets this from its options"
_FROM_1_5 = "as in release 1.5; a start removes this once the cluster has a value"
_FIRST_VALUES = {
    "listen.s3": ":9000",
    "s3.start_wait_seconds": "25",  # most clients give up their retries sooner than a busy machine starts
    "rest.published_on_loopback": "true",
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
    folder: Path,
    volumes: Sequence[Path],
    options: Mapping[str, str],
    authorities: bytes,
    environment: Mapping[str, str],
    peer: Address | None = None,
) -> list[str]:
    """Checks the settings, creates the devices' directories, and updates the store's dwd.toml.

    `peer` is a node of the cluster that this one is about to join. Returns the names of the file's own values that an
    option has replaced. Raises InvalidArgument, or SafetyRefused if the store had more directories.
    """
    config, first = folder / CONFIG, list_first_values(folder) | _FIRST_VALUES
    former_text = read_text(config) if portable.exists(config) else ""
    count = len(_list_own_devices(former_text))
    if count > len(volumes):
        hint = f"list them all; to give up a drained or failed one, first delete its [[device]] in {config}"
        raise SafetyRefused("server.fewer_directories", f"the store has {count} directories", hint=hint)
    text = former_text or _read_copied_config(folder, volumes)
    if not text or "\nnode.data_dir = " in text:  # release 1.5 writes the whole file at every start, in that form
        is_new = not text and not any(list_names(volume / DEVICE) for volume in volumes)
        text = set_toml_values(set_toml_values(CONFIG_HEAD, first), {} if is_new else FIRST_SETTINGS, comment=_FROM_1_5)
    text = _yield_to_cluster(text, folder)
    own, commented = list_toml_values(text), list_commented_keys(text, _FROM_OPTIONS)
    given = _complete_options(folder, volumes, options, has_authorities=bool(authorities))
    text = set_toml_values(text, {name: first.get(name, "") for name in commented if name not in given})
    edited = {name: own[name] for name in own if name not in commented and own[name] != first.get(name)}
    given = {name: value for name, value in given.items() if value != edited.get(name)}
    text = set_toml_values(_set_devices(text, volumes), given, comment=_FROM_OPTIONS)
    if peer is not None:
        name = environment.get("DWD_NODE_NAME") or Node().name
        text = set_toml_values(text, {"node.name": name, **list_joining_values(load_draft(text, environment), peer)})
    if faults := list(check_listeners(load_draft(text, environment), list_reserved_ports())):
        raise build_config_error("the server (see --address, --console-address and DWD_LISTEN_GRPC)", faults)
    _require_writable(folder)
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
    return [name for name in edited if name in given]


def _yield_to_cluster(text: str, folder: Path) -> str:
    """Removes the unedited values of release 1.5 that the cluster has replaced.

    They never move to the cluster, where they would open the other nodes too.
    """
    own, stored = list_toml_values(text), load_cluster_texts(Paths(identity=folder / "identity", data=folder / "data"))
    kept = (name for name in list_commented_keys(text, _FROM_1_5) if own[name] == FIRST_SETTINGS.get(name))
    return set_toml_values(text, {name: "" for name in kept if name in stored})


def _complete_options(
    folder: Path, volumes: Sequence[Path], options: Mapping[str, str], *, has_authorities: bool
) -> dict[str, str]:
    values = {**options, "node.data_dir": str(folder / "data"), "node.identity_dir": str(folder / "identity")}
    if are_on_one_file_system(volumes):  # as with MinIO, any one directory may be deleted
        values["blocks.metadata_copy"] = "always"
    if values.get("console.url", "").startswith("https:") and "tls.admin_key" not in values:
        values["rest.tls_proxy"] = "true"
    if has_authorities:
        values["egress.ca_file"] = str(folder / _AUTHORITIES)
    return {name: value for name, value in values.items() if value}


def _read_copied_config(folder: Path, volumes: Sequence[Path]) -> str:
    """Returns the file of a store whose disk was replaced, from the metadata copy, or else an empty string."""
    name = Paths(identity=folder / "identity", data=folder / "data").last_settings.name
    with suppress(DwError):
        if any(list_names(volume / DEVICE) for volume in volumes):
            copied = read_copied_files([volume / DEVICE for volume in volumes], None, OsFiles())
            return copied.identity.get(name, b"").decode()
    return ""


def _list_devices(text: str) -> dict[str, str]:
    values = list_toml_values(text)
    return {name: str(values[name]) for name in values if name.startswith("device[") and name.endswith("].path")}


def _list_own_devices(text: str) -> dict[str, str]:
    """Returns the paths of the devices in the directories of `dwd server`, by their names in the file."""
    return {name: path for name, path in _list_devices(text).items() if path.endswith(f"/{DEVICE}")}


def _set_devices(text: str, volumes: Sequence[Path]) -> str:
    """Lists a device for each directory. A new directory takes the entry of one that is no longer given."""
    paths, listed, count = (
        [str(volume / DEVICE) for volume in volumes],
        _list_own_devices(text),
        len(_list_devices(text)),
    )
    entries = [name for name, path in listed.items() if path not in paths]
    entries += (f"device[{count + index}].path" for index in range(len(paths)))
    return set_toml_values(
        text, dict(zip(entries, (path for path in paths if path not in listed.values()), strict=False))
    )


def _require_writable(path: Path) -> None:
    existing = next(parent for parent in (path, *path.parents) if os.path.exists(parent))  # noqa: PTH110 - never raises
    if not (portable.is_dir(existing) and os.access(existing, os.R_OK | os.W_OK | os.X_OK)):
        message = f"{existing} is not a directory that user {os.geteuid()} can write to"
        hint = "change its owner; in a container, you can also use the image whose tag ends in -root"
        raise InvalidArgument("server.directories", message, hint=hint)
