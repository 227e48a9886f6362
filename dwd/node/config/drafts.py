"""Loads settings that are not in their file yet, and changes a file so that other machines can reach its node."""

import socket
import tempfile
from collections.abc import Container, Mapping
from pathlib import Path

from dwd.base.errors import Conflict, DwError, InvalidArgument, Unavailable
from dwd.base.user_files import read_text
from dwd.node.config.check import check_listeners
from dwd.node.config.faults import build_config_error
from dwd.node.config.load import ENV_PREFIX, FILE_BYTES_MAX, load_with_faults
from dwd.node.config.settings import Settings
from dwd.node.config.settings_text import set_toml_values
from dwd.runtime.config.values import Address
from dwd.runtime.private_files import rewrite

BULK_PORT_OFFSET, REGIONS_PORT_OFFSET = 3, 10
"""The usual ports are 7403 and 7410, beside 7400 for gRPC."""


def load_draft(text: str, environment: Mapping[str, str]) -> Settings:
    """Loads the text of a settings file. Raises InvalidArgument."""
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", prefix="dwd-", suffix=".toml") as draft:
        draft.write(text)
        draft.flush()
        settings, _, faults = load_with_faults(Path(draft.name), environment)
    if faults:
        raise build_config_error("the store's configuration", faults)
    return settings


def list_open_values(settings: Settings, advertise: Address) -> dict[str, str]:
    """Returns the values with which other nodes and regions reach the node. All these ports use mutual TLS."""
    listen = settings.listen
    everywhere = "[::]" if ":" in advertise.host else "0.0.0.0"  # noqa: S104 - the operator opens the node
    values = {}
    if advertise != listen.advertise:
        values["listen.advertise"] = str(advertise)
    if listen.grpc.is_loopback:
        values["listen.grpc"] = f"{everywhere}:{listen.grpc.port}"
    if listen.regions is None:
        host = values.get("listen.grpc", str(listen.grpc)).rpartition(":")[0]
        values["listen.regions"] = f"{host}:{listen.grpc.port + REGIONS_PORT_OFFSET}"
    if not settings.rpc.bulk_port:
        values["rpc.bulk_port"] = str(listen.grpc.port + BULK_PORT_OFFSET)
    return values


def list_joining_values(settings: Settings, peer: Address) -> dict[str, str]:
    """Returns the values that open a node which joins another machine, unless its settings name a gRPC address.

    The node advertises the address from which it reaches that machine. Raises Unavailable if there is no route.
    """
    listen = settings.listen
    if peer.is_loopback or "grpc" in listen.model_fields_set:
        return {}
    return list_open_values(settings, listen.advertise or Address(host=_find_own_host(peer), port=listen.grpc.port))


def change_config(
    config: Path | None, values: Mapping[str, str], environment: Mapping[str, str], own_ports: Container[int] = ()
) -> Settings:
    """Writes the values to the file if the node could listen with them, and returns the new settings.

    Raises InvalidArgument, or Conflict if the file cannot be changed or a variable overrides one of the values.
    """
    by_hand = "set " + ", ".join(f"{name} to {value}" for name, value in values.items())
    for name in values:
        if (variable := ENV_PREFIX + name.replace(".", "_").upper()) in environment:
            raise Conflict("config.not_set", f"{variable} overrides the file", hint=f"remove it, or {by_hand} yourself")
    if config is None:
        raise Conflict("config.not_set", "the node has no settings file", hint=f"{by_hand} with DWD_ variables")
    try:
        text = set_toml_values(read_text(config, bytes_max=FILE_BYTES_MAX), values)
    except OSError as error:
        raise Conflict("config.not_set", f"cannot read {config}: {error.strerror}", hint=by_hand) from error
    settings = load_draft(text, environment)
    if faults := list(check_listeners(settings, own_ports)):
        raise build_config_error(config, faults)
    try:
        rewrite(config, text.encode())
    except DwError as error:
        hint = f"edit the file: {by_hand}; if the node is running, then run `dwctl node restart NODE`"
        raise Conflict("config.not_set", error.message, hint=hint) from error
    return settings


def parse_reachable_address(text: str, default_port: int) -> Address:
    """Parses HOST or HOST:PORT. Raises InvalidArgument unless another machine could connect to it."""
    has_port = ":" in text.rpartition("]")[2]
    try:
        address = Address.parse(text if has_port else f"{text}:{default_port}")
        if not (address.is_loopback or address.is_wildcard or address.port == 0):
            return address
        problem = "other machines cannot connect to it"
    except ValueError as error:
        problem = str(error)
    hint = "give the name or address at which other machines reach this one, like 10.0.0.1"
    raise InvalidArgument("node.address", f"cannot use {text[:80]!r}: {problem}", hint=hint)


def _find_own_host(peer: Address) -> str:
    try:
        family, kind, protocol, _, target = socket.getaddrinfo(peer.host, peer.port, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind, protocol) as probe:
            probe.connect(target)  # it chooses a route, and sends nothing
            return str(probe.getsockname()[0])
    except OSError as error:
        message = f"cannot reach {peer}: {error.strerror}"
        raise Unavailable("join.no_node_answers", message, hint="check this machine's network and DNS") from error
