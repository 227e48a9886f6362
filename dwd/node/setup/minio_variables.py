"""Translates MinIO's environment variables for `dwd server`.

Invariants: every variable is applied, named as without effect, or refused. One that concerns access, encryption,
durability or the audit trail is never without effect. Errors do not quote the root key, or a webhook's address or
token.
"""

import os
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from dwd.api.admin.remotes import RemoteSpec, check_remote
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.notifications import MINIO_WEBHOOK
from dwd.base.policy import Policy
from dwd.base.user_files import read_text
from dwd.blocks.placement.core.choice import choose_profile
from dwd.blocks.placement.core.domains import build_even_domains
from dwd.meta.core.control.rows import KeySource
from dwd.net.keys.access_keys import AccessKey
from dwd.node.config.load import FILE_BYTES_MAX, validate_setting
from dwd.node.config.quickstart_variables import FILE_SUFFIX, KEY_ID
from dwd.node.setup.desired_state import ANONYMOUS_ACTIONS, DesiredState, read_buckets, read_desired_state, read_key

SECRETS = Path("/run/secrets")
"""The directory in which MinIO looks for a key's file, if its name is relative."""
_ENV_FILE = "MINIO_CONFIG_ENV_FILE"
_WEBHOOK = "MINIO_NOTIFY_WEBHOOK_"
_KEY_VARIABLES = (("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"), ("MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"))
_ON, _OFF = {"on", "true", "1", "t", "enabled", "yes"}, {"off", "false", "0", "f", "disabled", "no"}
_REFUSED = {
    "IDENTITY_LDAP_": "connect the directory with `dwctl ldap set`",
    "IDENTITY_|STS_": "see `dwctl help roles`",
    "KMS_|SSE_": "dwd manages its own keys; see `dwctl help encryption`",
    "POLICY_|IAM_|ETCD_": "dwd stores and evaluates policies itself; see `dwctl help access`",
    "API_ROOT_ACCESS": "disable the root key with `dwctl key disable`",
    "API_CORS_": "set CORS rules on each bucket",
    r"AUDIT_(\w+_ENABLE|LOGGER_HTTP_ENDPOINT)": "dwd keeps its own audit log; see `dwctl help audit-log`",
    "DISTRIBUTED_MODE_ENABLED": "start one node, and follow `dwctl help grow`",
    "BROWSER_SESSION_": "set DWD_CONSOLE_IDLE_MINUTES",
    "CERT_PASSWD": "give dwd a private key without a password",
    "CONFIG$": "use options and variables instead of the file",
    "INTERFACE$": "give the interface's address in --address",
    "NOTIFY_WEBHOOK_CLIENT_": "authenticate to the webhook with a token",
    "WORM$": "create buckets with object lock",
}
"""What to do instead, by a pattern for the start of a variable's name after MINIO_."""
_AS_DWD_BEHAVES = {
    "MINIO_API_ROOT_ACCESS": _ON,
    "MINIO_API_CORS_ALLOW_ORIGIN": {"*"},
    "MINIO_KMS_AUTO_ENCRYPTION": _OFF,
    "MINIO_WORM": _OFF,
}
_ALWAYS_ON = ("MINIO_FS_OSYNC", "MINIO_DRIVE_SYNC", "MINIO_API_SYNC_EVENTS")
"""The variables that ask for durable writes and events, which dwd has anyway."""
_KMS_FILE, _KMS_PRESET = "MINIO_KMS_SECRET_KEY_FILE", "kms_master_key"
_SWARM_SECRETS = {"MINIO_ROOT_USER_FILE": "access_key", "MINIO_ROOT_PASSWORD_FILE": "secret_key"}


@frozen
class MinioVariables:
    """The meaning of the variables. `settings` has values for dwd.toml, by names like "s3.region"."""

    desired: DesiredState
    settings: Mapping[str, str]
    volumes: tuple[str, ...]
    parity: Mapping[str, int]
    """How many lost disks each variable for a storage class wants to survive."""
    without_effect: tuple[str, ...]


def read_minio_variables(environment: Mapping[str, str], *, is_bitnami: bool = False) -> MinioVariables:
    """Parses the variables. Raises InvalidArgument, which names the one that is missing, invalid or refused."""
    env_file = environment.get(_ENV_FILE, "")
    from_file = _read_env_file(env_file)
    given = {_KMS_FILE: _KMS_PRESET, **environment, **(from_file or {})}
    unread = {name: value.strip() for name, value in given.items() if name.startswith("MINIO_") and value.strip()}
    if unread.get(_KMS_FILE) == _KMS_PRESET and not _find_secret(_KMS_PRESET):  # MinIO's image presets it
        del unread[_KMS_FILE]
    _refuse_unsupported(unread)
    for name in _ALWAYS_ON if from_file is None else (_ENV_FILE, *_ALWAYS_ON):
        unread.pop(name, None)
    desired = read_desired_state(environment)
    if desired.key is not None:
        raise _variable_error(f"`dwd server` does not use {KEY_ID}", "give the key in MINIO_ROOT_USER only")
    desired = replace(desired, key=_take_root_key(unread), webhooks=_take_webhooks(unread))
    if is_bitnami:
        desired = _take_default_buckets(unread, desired)
    lists = [unread.pop(f"MINIO_{name}", "").split() for name in ("ARGS", "VOLUMES", "ENDPOINTS")]
    return MinioVariables(
        desired=desired,
        settings=_take_settings(unread),
        volumes=tuple(next(filter(None, lists), ())),
        parity=_take_parity(unread),
        without_effect=tuple(sorted(unread)),
    )


def require_parity(parity: Mapping[str, int], directories: int) -> None:
    """Raises InvalidArgument if MinIO would survive more lost disks than the default profile does."""
    survived = choose_profile(Policy(), build_even_domains(devices=directories, nodes=1)).profile.parity
    for name, wanted in parity.items():
        if min(wanted, directories // 2) > survived:
            message = f"{name} asks to survive {wanted} lost disks, and dwd's default profile survives {survived}"
            raise _variable_error(message, "remove the variable, and set `blocks.default_profile` with dwctl")


def build_no_key_error(advice: str = "") -> InvalidArgument:
    hint = f"set MINIO_ROOT_USER, and MINIO_ROOT_PASSWORD with at least 8 characters{advice}"
    return _variable_error("the root key is not set, and dwd has no default password", hint)


def check_setting(source: str, setting: str, value: str) -> str:
    """Returns the value if the setting accepts it. Raises InvalidArgument, which names the option or variable."""
    section, _, key = setting.partition(".")
    if fault := validate_setting(section, key, value):
        raise _variable_error(f"{source} is not valid: {fault.message}", f"`dwd config` describes [{section}] {key}")
    return value


def _read_env_file(path: str) -> dict[str, str] | None:
    """Returns the file's variables, or None if it does not exist, which MinIO accepts."""
    try:
        text = read_text(Path(path), bytes_max=FILE_BYTES_MAX) if path else ""
    except FileNotFoundError:
        return None
    except OSError as error:
        raise _variable_error(f"cannot read the file in {_ENV_FILE}: {error.strerror}", "check its mount") from None
    variables = {}
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        if match := re.fullmatch(r"""(?:export\s+)?(\w+)=(["']?)(.*)\2""", line):
            variables[match[1]] = match[3]
        elif line and not line.startswith("#"):
            raise _variable_error(f"line {number} of the file in {_ENV_FILE} is not valid", "write NAME=VALUE")
    return variables


def _refuse_unsupported(variables: Mapping[str, str]) -> None:
    for name, value in sorted(variables.items()):
        if value.lower() in _AS_DWD_BEHAVES.get(name, _OFF if "_ENABLE" in name else ()):
            continue
        for pattern, instead in _REFUSED.items():
            if re.match(pattern, name.removeprefix("MINIO_")):
                message = f"{name} concerns access, encryption, durability or auditing, and dwd cannot apply it"
                raise _variable_error(message, f"remove the variable; {instead}")


def _find_secret(name: str) -> str:
    """Returns the path of a secret's file, or an empty string if it does not exist."""
    return next((str(path) for path in (Path(name), SECRETS / name) if name and os.path.lexists(path)), "")


def _take_root_key(unread: dict[str, str]) -> AccessKey | None:
    """Takes the first pair of variables that is set, or returns None if no such variable is.

    As in MinIO, a missing file counts as not set. Raises InvalidArgument if there are variables, but no whole pair.
    """
    is_meant = any(name.startswith(names) for name in unread for names in _KEY_VARIABLES)
    swarm = {name: str(SECRETS / file) for name, file in _SWARM_SECRETS.items()}
    for variables, names in (*((unread, names) for names in _KEY_VARIABLES), (swarm, _KEY_VARIABLES[0])):
        values = {}
        for name in names:
            if path := _find_secret(variables.get(name + FILE_SUFFIX, "")):
                values[name + FILE_SUFFIX] = path
                del variables[name + FILE_SUFFIX]
            elif name in variables:
                values[name] = variables.pop(name)
        if len(values) == len(names) and (key := read_key(values, *names)):
            return key
    if is_meant:
        raise build_no_key_error(
            "".join(f"; the file in {name} is missing" for name in _SWARM_SECRETS if name in unread)
        )
    return None


def _take_default_buckets(unread: dict[str, str], desired: DesiredState) -> DesiredState:
    """Adds the buckets of Bitnami's image, which are written like `logs,media:download`."""
    name = "MINIO_DEFAULT_BUCKETS"
    entries = [entry.partition(":") for entry in re.findall(r"[^,;\s]+", unread.pop(name, ""))]
    anonymous = tuple((bucket, "none" if level in {"", "private"} else level) for bucket, _, level in entries)
    if any(level not in ANONYMOUS_ACTIONS for _, level in anonymous):
        raise _variable_error(f"{name} has an unknown policy", f"use one of {', '.join(ANONYMOUS_ACTIONS)}")
    buckets = read_buckets({name: " ".join(bucket for bucket, _ in anonymous)}, name)
    return replace(desired, buckets=(*desired.buckets, *buckets), anonymous=anonymous)


def _take_parity(unread: dict[str, str]) -> dict[str, int]:
    parity = {}
    for name in sorted(unread.keys() & {"MINIO_STORAGE_CLASS_STANDARD", "MINIO_STORAGE_CLASS_RRS"}):
        if (match := re.fullmatch("EC:([0-9]{1,2})", unread.pop(name))) is None:
            raise _variable_error(f"{name} is not valid", "write it like EC:2")
        parity[name] = int(match[1])
    return parity


def _take_switch(unread: dict[str, str], name: str) -> bool:
    value = unread.pop(name, "on").lower()
    if value not in _ON | _OFF:
        raise _variable_error(f"{name} is not valid", "set it to on or off")
    return value in _ON


def _take_settings(unread: dict[str, str]) -> dict[str, str]:
    settings = {}
    if "MINIO_BROWSER" in unread:
        settings["console.enabled"] = "true" if _take_switch(unread, "MINIO_BROWSER") else "false"
    if unread.pop("MINIO_PROMETHEUS_AUTH_TYPE", "").lower() == "public":
        settings["s3.public_metrics"] = "true"
    for name, setting in (
        ("MINIO_ADDRESS", "listen.s3"),
        ("MINIO_CONSOLE_ADDRESS", "listen.admin"),
        ("MINIO_SITE_REGION", "s3.region"),
        ("MINIO_REGION", "s3.region"),
        ("MINIO_REGION_NAME", "s3.region"),
        ("MINIO_SERVER_URL", "s3.public_url"),
    ):
        if name in unread and setting not in settings:
            settings[setting] = check_setting(name, setting, unread.pop(name))
    name = "MINIO_BROWSER_REDIRECT_URL"
    if name in unread and not re.search("://[^/]*/.", unread[name]):  # the console cannot be moved to another path
        settings["console.url"] = check_setting(name, "console.url", unread.pop(name).removesuffix("/"))
    if domains := unread.pop("MINIO_DOMAIN", "").lower().replace(",", " ").split():
        first, *others = (check_setting("MINIO_DOMAIN", "s3.domain", domain.partition(":")[0]) for domain in domains)
        settings |= {"s3.domain": first, "s3.other_domains": ",".join(others)}
    return settings


def _take_webhooks(unread: dict[str, str]) -> tuple[RemoteSpec, ...]:
    webhooks = []
    for name in sorted(unread):
        match = re.fullmatch(f"{_WEBHOOK}ENABLE(|_.+)", name)
        if match is None or not _take_switch(unread, name):
            continue
        suffix = match[1]
        address_variable = f"{_WEBHOOK}ENDPOINT{suffix}"
        webhook = RemoteSpec(
            name=suffix.removeprefix("_") or "_",
            endpoint=unread.pop(address_variable, ""),
            region="",
            virtual_host=False,
            authority=b"",
            source=KeySource.STORED,
            access_key=MINIO_WEBHOOK,
            secret_key=unread.pop(f"{_WEBHOOK}AUTH_TOKEN{suffix}", ""),
        )
        if not webhook.endpoint.startswith(("http://", "https://")):
            raise _variable_error(f"{address_variable} is not an HTTP or HTTPS URL", f"set it, or turn {name} off")
        try:
            check_remote(webhook)
        except InvalidArgument as error:
            raise _variable_error(f"the webhook of {name} is not valid", error.message) from None
        webhooks.append(webhook)
    return tuple(webhooks)


def _variable_error(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("server.variable", message, hint=hint)
