"""Loads the settings from the file and then the environment, and reports all their errors together.

`DWD_<SECTION>_<KEY>` overrides a key: DWD_RAFT_TICK_MS=50. Devices come from the file and from dwctl.
Unknown keys and variables are errors, so that a typo is never ignored. The error suggests the closest name.
Values of fields marked secret are never echoed, nor are values of unknown keys.
"""

import difflib
import errno
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, get_args

from pydantic import BaseModel, ValidationError

from dwd.base.errors import NotFound, StorageFailed
from dwd.base.key_modes import ALLOW_READABLE_KEYS
from dwd.base.toml_text import parse_toml
from dwd.base.user_files import read_text
from dwd.node.config.accepted import find_violated_rule
from dwd.node.config.added_devices import read_added_devices
from dwd.node.config.client_limits import choose_worker_bytes
from dwd.node.config.faults import Fault, build_config_error
from dwd.node.config.former_names import FormerName, rename_deprecated_keys, rename_deprecated_variables
from dwd.node.config.quickstart_variables import QUICKSTART_VARIABLES
from dwd.node.config.settings import Settings, find_setting_conflicts
from dwd.runtime.config.paths import Paths
from dwd.runtime.resources import can_fit_device_processes

ENV_PREFIX = "DWD_"
ENV_CONFIG = "DWD_CONFIG"
"""The variable that gives the path of the settings file. It is not a setting."""
FILE_BYTES_MAX = 1 << 20
_ECHO_CHARS_MAX = 80
_SERVICE_LINK = re.compile(
    r"\w+_(SERVICE_(HOST|PORT(_\w+)?)=|PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?=|PORT=(tcp|udp|sctp)://)"
)
"""Matches NAME=VALUE of the variables that the kubelet sets for a Service, whose name may begin with dwd."""
_SUPERVISOR_KEYS = {"node": ("name", "data_dir", "identity_dir"), "listen": ("grpc",), "telemetry": ("log_format",)}

Place = tuple[str | int, ...]
Tree = dict[str, Any]
_file_fault = partial(Fault, path="", rule="toml", allowed=f"TOML in UTF-8 of at most {FILE_BYTES_MAX:,} bytes")
_key_fault = partial(Fault, rule="key", allowed="the sections and keys that `dwd config` prints")


def load(path: Path | None, env: Mapping[str, str]) -> Settings:
    """Loads the settings from `path`, or the defaults if it is None, and applies the overrides in `env`.

    Raises InvalidArgument listing all invalid settings, or NotFound or StorageFailed if the file cannot be read.
    """
    return load_with_former_names(path, env)[0]


def load_with_former_names(path: Path | None, env: Mapping[str, str]) -> tuple[Settings, list[FormerName]]:
    """Loads the settings like `load`, and also returns the deprecated setting names that were used."""
    settings, former, faults = load_with_faults(path, env)
    if faults:
        raise build_config_error(path, faults)
    return settings, former


def load_with_faults(path: Path | None, env: Mapping[str, str]) -> tuple[Settings, list[FormerName], list[Fault]]:
    """Returns the settings, the deprecated names used and the faults. Do not use settings that have faults."""
    tree, faults = ({}, []) if path is None else _parse(path)
    variables = dict(env)
    former = [*rename_deprecated_keys(tree), *rename_deprecated_variables(variables, ENV_PREFIX)]
    faults += [name.fault for name in former if not name.is_accepted]
    origins: dict[str, str] = {}
    faults += _apply_environment(tree, variables, origins)
    faults += _drop_unknown_keys(tree, Settings, ())
    _append_added_devices(tree)
    _default_process_counts_to_auto(tree)
    settings, refused = _validate(tree, origins)
    faults += refused
    if "worker_bytes_max" not in settings.gateway.model_fields_set:
        gateway = settings.gateway.model_copy(update={"worker_bytes_max": choose_worker_bytes(settings)})
        settings = settings.model_copy(update={"gateway": gateway})
    wrong = {fault.path.partition(" ")[0] for fault in faults}
    for fault, about in find_setting_conflicts(settings):
        if not wrong.intersection(about):
            faults.append(_add_source_variable(fault, origins))
    return settings, former, faults


def load_supervisor_settings(path: Path | None, env: Mapping[str, str]) -> Settings:
    """Loads only the settings that the supervisor needs: the node's name, directories, gRPC address and log format.

    The supervisor is the process that starts the daemon and switches releases. The file may be written for a release
    later than the supervisor's, so all other settings are ignored and keep their defaults. Raises the same errors as
    `load`, for the keys that it reads.
    """
    whole, faults = ({}, []) if path is None else _parse(path)
    origins: dict[str, str] = {}
    _apply_environment(whole, env, origins)
    tree = {
        section: {key: whole[section][key] for key in keys if key in whole[section]}
        for section, keys in _SUPERVISOR_KEYS.items()
        if isinstance(whole.get(section), dict)
    }
    settings, refused = _validate(tree, origins)
    if faults or refused:
        raise build_config_error(path, [*faults, *refused])
    return settings


def validate_setting(section: str, key: str, text: str) -> Fault | None:
    """Validates `text` as the value of one setting in isolation, and returns the fault, if any."""
    row: Tree = {key: text}
    if section == "device":
        row = {"path": "/", **row}
    _, faults = _validate({section: [row] if section == "device" else row}, {})
    return faults[0] if faults else None


def _parse(path: Path) -> tuple[Tree, list[Fault]]:
    try:
        return parse_toml(read_text(path, bytes_max=FILE_BYTES_MAX)), []
    except ValueError as error:
        return {}, [_file_fault(message=f"is not valid TOML: {error}")]
    except FileNotFoundError as error:
        raise NotFound(
            "config.missing", f"{path} does not exist", hint="run `dwd config` to print a sample settings file"
        ) from error
    except OSError as error:
        if error.errno == errno.EFBIG:
            return {}, [_file_fault(message=f"is larger than {FILE_BYTES_MAX} bytes")]
        if error.errno == errno.EILSEQ:
            return {}, [_file_fault(message=f"is not valid TOML: {error.strerror}")]
        raise StorageFailed("config.unreadable", f"cannot read {path}: {error.strerror}") from error


def _apply_environment(tree: Tree, env: Mapping[str, str], origins: dict[str, str]) -> list[Fault]:
    """Applies the environment's values to `tree`, and records in `origins` which variable set each key."""
    known = {
        f"{ENV_PREFIX}{section}_{key}".upper(): (section, key)
        for section, model in sections_of(Settings).items()
        for key in model.model_fields
        if section != "device"
    }
    faults = []
    for variable, value in sorted(env.items()):
        if not variable.startswith(ENV_PREFIX) or variable in {ENV_CONFIG, ALLOW_READABLE_KEYS, *QUICKSTART_VARIABLES}:
            continue
        if _SERVICE_LINK.match(f"{variable}={value}"):
            continue
        if variable not in known:
            hint = _suggest_nearest(variable, [*known, *QUICKSTART_VARIABLES])
            faults.append(_key_fault(path=variable, message="unknown setting in the environment", hint=hint))
            continue
        section, key = known[variable]
        holder = tree.setdefault(section, {})
        if isinstance(holder, dict):
            holder[key] = value
            origins[f"{section}.{key}"] = variable
    return faults


def _append_added_devices(tree: Tree) -> None:
    """Lists the directories of `dwctl device add` after the devices of the file."""
    with suppress(ValidationError):  # it is reported with all other faults
        listed = Settings.model_validate({key: tree[key] for key in ("node", "device", "arbiter") if key in tree})
        configured = [device.path for device in listed.devices]
        added = read_added_devices(Paths(identity=listed.node.identity_dir, data=listed.node.data_dir), configured)
        if configured and (rows := [{"path": str(path)} for path in added if path not in configured]):
            tree["device"] = [*(tree.get("device") or [{"path": str(configured[0])}]), *rows]


def _default_process_counts_to_auto(tree: Tree) -> None:
    """Defaults the process counts to "auto", which chooses them from this machine's resources.

    The default is applied here, and not in `Settings`, so that `Settings()` is the same on every machine.
    """
    gateway, blocks = tree.setdefault("gateway", {}), tree.setdefault("blocks", {})
    if not isinstance(gateway, dict) or not isinstance(blocks, dict):
        return
    if str(gateway.setdefault("workers", "auto")).lower() == "auto":
        blocks.setdefault("device_processes", "auto")
    if str(blocks.get("device_processes")).lower() == "auto" and isinstance(devices := tree.get("device"), list):
        blocks["device_processes"] = can_fit_device_processes(len(devices))


def _drop_unknown_keys(tree: Tree, model: type[BaseModel], place: Place) -> list[Fault]:
    """Removes the keys that `model` does not have from `tree`, and returns a fault for each."""
    faults = []
    sections = sections_of(model)
    for key in list(tree):
        here = (*place, key)
        if key not in model.model_fields:
            del tree[key]
            what = "unknown section" if not place else "unknown key"
            faults.append(
                _key_fault(path=_format_path(here), message=what, hint=_suggest_section_or_key(key, model, place))
            )
        elif key in sections:
            nested = tree[key]
            rows = nested if isinstance(nested, list) else [nested]
            for index, row in enumerate(rows):
                if isinstance(row, dict):
                    faults += _drop_unknown_keys(
                        row, sections[key], (*here, index) if isinstance(nested, list) else here
                    )
    return faults


def _validate(tree: Tree, origins: Mapping[str, str]) -> tuple[Settings, list[Fault]]:
    """Validates `tree`. Invalid values revert to their defaults, so that cross-setting checks can still run."""
    faults = []
    try:
        return Settings.model_validate(tree), []
    except ValidationError as error:
        for detail in error.errors(include_url=False, include_context=False):
            place = detail["loc"]
            faults.append(_add_source_variable(_build_value_fault(place, detail), origins))
            _remove_value(tree, place)
    try:
        return Settings.model_validate(tree), faults
    except ValidationError:
        return Settings(), faults


def _build_value_fault(place: Place, detail: Mapping[str, Any]) -> Fault:
    path, message = _format_path(place), _format_message(place, detail)
    section, *keys = (part for part in place if isinstance(part, str))
    field = sections_of(Settings)[section].model_fields.get(keys[0]) if keys else None
    if field is None:
        return _key_fault(path=path, message=message)
    rule, allowed = find_violated_rule(field, detail["type"])
    hint = f"allowed: {allowed}" if rule == "range" else ""  # other messages say all of it
    return Fault(path=path, message=message, hint=hint, rule=rule, allowed=allowed)


def _format_message(place: Place, detail: Mapping[str, Any]) -> str:
    match detail["type"]:
        case "model_type":
            return f"must be a section, [{place[0]}]"
        case "tuple_type" if len(place) > 1:
            return "must be a list"
        case "tuple_type":
            return f"must be written as [[{place[0]}]], once per entry"
        case _:
            pass
    message = str(detail["msg"]).removeprefix("Value error, ")
    message = message.replace("Input should", "must").replace("String should", "must")
    message = message[:1].lower() + message[1:]
    value = detail.get("input")
    if detail["type"] == "missing" or isinstance(value, dict | list) or is_secret(place):
        return message
    return f"{message}, not {str(value)[:_ECHO_CHARS_MAX]!r}"


def is_secret(place: Place) -> bool:
    """Returns whether the setting at `place` is a secret, which must not be echoed."""
    model: type[BaseModel] = Settings
    for part in place:
        field = model.model_fields.get(str(part))
        if field is None:
            continue
        if isinstance(field.json_schema_extra, dict) and field.json_schema_extra.get("secret"):
            return True
        model = sections_of(model).get(str(part), model)
    return False


def _remove_value(tree: Tree, place: Place) -> None:
    """Removes the value at `place`. If it is in a list, removes the whole list, to avoid renumbering its rows."""
    holder = tree
    for depth, part in enumerate(place):
        nested = holder.get(str(part))
        if not isinstance(nested, dict) or depth == len(place) - 1:
            holder.pop(str(part), None)
            return
        holder = nested


def sections_of(model: type[BaseModel]) -> dict[str, type[BaseModel]]:
    sections = {}
    for name, field in model.model_fields.items():
        for kind in (field.annotation, *get_args(field.annotation)):
            if isinstance(kind, type) and issubclass(kind, BaseModel):
                sections[name] = kind
    return sections


def _suggest_section_or_key(key: str, model: type[BaseModel], place: Place) -> str:
    """Suggests the section that has this exact key, or else the most similar key in this section."""
    homes = [
        name for name, section in sections_of(Settings).items() if key in section.model_fields and place[:1] != (name,)
    ]
    return f"{key} belongs in [{homes[0]}]" if homes else _suggest_nearest(key, model.model_fields)


def _suggest_nearest(word: str, known: Iterable[str]) -> str:
    close = difflib.get_close_matches(word, list(known), n=1, cutoff=0.6)
    return f"did you mean {close[0]}?" if close else ""


def _format_path(place: Place) -> str:
    text = ""
    for part in place:
        text += f"[{part}]" if isinstance(part, int) else f".{part}" if text else part
    return text


def _add_source_variable(fault: Fault, origins: Mapping[str, str]) -> Fault:
    variable = origins.get(fault.path)
    if variable is None:
        return fault
    return replace(fault, path=f"{fault.path} (from {variable})")
