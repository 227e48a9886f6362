"""`dwd quickstart`: creates a single-node store in one directory. It is an ordinary cluster that others can join.

    dwd.toml     the settings, with which `dwd run` and the service also run the store
    env          the variables for S3 clients and dwctl, with the secret key
    operator/    the certificate for dwctl
    .minio       present if the store was created with --minio-compatible
    .as-minio    present if the store was created to stand in for MinIO
    .key-id      the ID of the access key last specified in the environment
    .key-digest  a digest of that key, which shows whether the environment has changed
    .buckets/    the names of the folders that have made a bucket, and cannot hold a mark themselves
    identity/ data/

Every step is idempotent, so an interrupted first start can be run again.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from dwd.base.client_variables import CONTEXT_VARIABLE, format_shell_exports, s3_variables
from dwd.base.clock import Clock, Rng
from dwd.base.errors import Conflict, DwError, InvalidArgument
from dwd.base.system_entries import SYSTEM_ENTRIES
from dwd.base.user_files import read_text
from dwd.net.keys.access_keys import AccessKey
from dwd.net.pki import identity
from dwd.node.config.check import check
from dwd.node.config.drafts import change_config, load_draft
from dwd.node.config.faults import build_config_error
from dwd.node.config.load import load
from dwd.node.config.running import RunningSettings
from dwd.node.config.settings import Settings
from dwd.node.config.settings_text import set_toml_values
from dwd.node.data_dir.paths import paths_of
from dwd.node.metadata_copy.automatic_restore import restore_if_lost
from dwd.node.setup.initialise import initialise
from dwd.runtime import portable
from dwd.runtime.config.values import Address
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import write_private
from dwd.runtime.system_errors import translate_os_error

CONFIG, ENV, OPERATOR = "dwd.toml", "env", "operator"
MINIO_MARK = ".minio"
AS_MINIO_MARK = ".as-minio"
GIVEN_KEY_ID, GIVEN_KEY_DIGEST = ".key-id", ".key-digest"
BUCKET_MARKS = ".buckets"
CONFIG_HEAD = "# The settings of this store. You may edit them. `dwd config` explains every key.\n"


def default_folder(environment: Mapping[str, str]) -> Path:
    """Returns the store's default directory, according to the XDG Base Directory Specification."""
    return Path(environment.get("XDG_DATA_HOME") or Path.home() / ".local" / "share") / "dwd"


def prepare_store(
    folder: Path,
    listen: Mapping[str, str],
    environment: Mapping[str, str],
    *,
    clock: Clock,
    rng: Rng,
    minio_compatible: bool = False,
    as_minio: bool = False,
    first_key: AccessKey | None = None,
) -> Settings:
    """Creates the store if it does not exist, or restores it if its disk was replaced, and returns its settings.

    `listen` maps listener names to the requested addresses. Raises DwError.
    """
    config = folder / CONFIG
    try:
        if not portable.exists(config):
            _write_config(folder, _render_config(folder, listen), environment, clock)
    except OSError as error:
        raise translate_os_error(error, f"creating a store in {folder}") from error
    settings = _apply_addresses(config, listen, environment)
    restore_if_lost(settings, OsFiles(), config)
    if not identity.exists(settings.node.identity_dir):
        if portable.exists(folder / ENV):  # a new store would overwrite the keys of the one that was here
            hint = "restore the identity, or create another store with --dir"
            raise Conflict("quickstart.moved", f"the identity of the store in {folder} is missing", hint=hint)
        if as_minio:
            write_private(folder / AS_MINIO_MARK, b"")
        if minio_compatible or as_minio:
            write_private(folder / MINIO_MARK, b"")
        record_env_key_id(folder, first_key.id if first_key else "")
        initialise(
            settings,
            cluster_name="quickstart",
            operator_dir=folder / OPERATOR,
            clock=clock,
            rng=rng,
            minio_compatible=portable.exists(folder / MINIO_MARK),
            as_minio=portable.exists(folder / AS_MINIO_MARK),
            first_key=first_key,
        )
    elif as_minio and not portable.exists(folder / AS_MINIO_MARK):
        hint = "its policies would change their meaning; start it without --as-minio, or use another directory"
        raise Conflict("quickstart.exists", f"the store in {folder} was not created to stand in for MinIO", hint=hint)
    elif minio_compatible and not portable.exists(folder / MINIO_MARK):
        hint = "start it without --minio-compatible, and run `dwctl settings set objects.minio_compatible on`"
        raise Conflict("quickstart.exists", f"the store in {folder} was created without MinIO compatibility", hint=hint)
    _write_env(folder, settings)
    return settings


def read_env_key_id(folder: Path) -> str:
    """Returns the ID of the access key that the environment last specified, or an empty string."""
    return (folder / GIVEN_KEY_ID).read_text() if portable.exists(folder / GIVEN_KEY_ID) else ""


def record_env_key_id(folder: Path, key_id: str) -> None:
    if read_env_key_id(folder) != key_id:
        write_private(folder / GIVEN_KEY_ID, key_id.encode())


def write_key_files(folder: Path, settings: Settings, key: AccessKey) -> None:
    """Writes the access key to the store owner's credential files. Skips files whose secret key was removed."""
    fields = {"access_key": key.id, "secret_key": key.secret}
    for path in (folder / OPERATOR / "cluster.json", folder / OPERATOR / "s3.json"):
        with suppress(OSError, ValueError):
            document = json.loads(read_text(path))
            entry = document.get("s3", document)
            if "secret_key" in entry and entry != entry | fields:
                entry.update(fields)
                write_private(path, json.dumps(document, indent=2).encode() + b"\n")
    _write_env(folder, settings)


def _write_config(folder: Path, text: str, environment: Mapping[str, str], clock: Clock) -> None:
    """Validates the initial settings, and writes them only if a daemon could start with them."""
    if portable.is_dir(folder) and any(
        path.name not in {f".{CONFIG}.new", *SYSTEM_ENTRIES} for path in folder.iterdir()
    ):
        hint = "pass a new or empty directory with --dir"
        raise InvalidArgument("quickstart.not_empty", f"{folder} is not empty", hint=hint)
    faults = check(load_draft(text, environment), clock=clock)
    if faults:
        raise build_config_error("a new store (use --s3, --admin and --grpc for other addresses)", faults)
    write_private(folder / CONFIG, text.encode())


def _apply_addresses(config: Path, listen: Mapping[str, str], environment: Mapping[str, str]) -> Settings:
    """Writes new client addresses to the file. The gRPC port stays, since dwctl and other nodes know it."""
    settings = load(config, environment)
    changed = {key: text for key, text in listen.items() if _parse_address(text) != getattr(settings.listen, key)}
    if "grpc" in changed:
        asked, grpc = _parse_address(changed.pop("grpc")), settings.listen.grpc
        if asked is None or not (grpc.is_wildcard and grpc.port == asked.port):  # as after `dwctl node open`
            message = f"the store in {config.parent} uses a different address"
            raise Conflict("quickstart.other_address", message, hint=f"omit --grpc, or change listen.grpc in {config}")
    values = {f"listen.{key}": text for key, text in changed.items()}
    return change_config(config, values, environment) if values else settings


def _parse_address(text: str) -> Address | None:
    with suppress(ValueError):
        return Address.parse(text)
    return None


def list_first_values(folder: Path) -> dict[str, str]:
    """Returns the settings with which the node in this folder begins."""
    return {
        "node.name": "n1",
        "node.data_dir": str(folder / "data"),
        "node.identity_dir": str(folder / "identity"),
        "telemetry.log_level": "warning",
    }


def _render_config(folder: Path, listen: Mapping[str, str]) -> str:
    defaults = Settings().listen
    values = {f"listen.{key}": listen.get(key) or str(getattr(defaults, key)) for key in ("grpc", "s3", "admin")}
    grpc = _parse_address(listen.get("grpc", ""))
    if grpc is not None and grpc.is_wildcard:
        values["listen.advertise"] = f"127.0.0.1:{grpc.port}"
    return set_toml_values(CONFIG_HEAD, list_first_values(folder) | values)


def _write_env(folder: Path, settings: Settings) -> None:
    """Rewrites the env file from the current settings, unless the owner has removed operator/s3.json."""
    try:
        key = json.loads((folder / OPERATOR / "s3.json").read_text())
    except OSError, ValueError:
        return
    endpoint = local_s3_url(read_effective_settings(settings))
    variables = s3_variables({**key, "endpoint": endpoint}) | {CONTEXT_VARIABLE: str(folder / OPERATOR)}
    write_private(folder / ENV, "".join(f"{line}\n" for line in format_shell_exports(variables)).encode())


def update_env_scheme(settings: Settings) -> None:
    """Corrects the scheme in the env file of a running store. Any other file of that name stays as it is."""
    path, url = settings.node.identity_dir.parent / ENV, local_s3_url(settings)
    other = _format_local_url(settings.listen.s3, is_secure=url.startswith("http:"))
    outdated, current = (format_shell_exports({"AWS_ENDPOINT_URL": each})[-1] + "\n" for each in (other, url))
    with suppress(OSError, DwError):  # the next start writes the file again
        if outdated in (text := read_text(path)):
            write_private(path, text.replace(outdated, current).encode())


def read_effective_settings(own: Settings) -> Settings:
    """Adds the cluster's values, from the node's copy of them."""
    return RunningSettings(own, paths_of(own)).current


def local_s3_url(settings: Settings) -> str:
    """Returns the URL of S3 for clients on this machine. The cluster's certificate seldom names it, so HTTP wins."""
    is_secure = bool(settings.tls.s3_certificate) or "http" not in settings.tls.s3_schemes
    return _format_local_url(settings.listen.s3, is_secure=is_secure)


def local_console_url(settings: Settings) -> str:
    origin = _format_local_url(settings.listen.admin, is_secure=bool(settings.tls.admin_certificate))
    return f"{(settings.console.url or origin).rstrip('/')}/ui"


def _format_local_url(address: Address, *, is_secure: bool) -> str:
    host_and_port = f"localhost:{address.port}" if address.is_wildcard else address
    return f"{'https' if is_secure else 'http'}://{host_and_port}"
