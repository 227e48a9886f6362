"""Checks the settings against this machine's directories, ports, certificates and clock.

`dwd check-config` and the starting daemon run these checks. They change nothing, but block briefly.
"""

import os
import socket
from collections.abc import Container, Iterator
from datetime import UTC, datetime
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.escaping import quote_for_shell
from dwd.base.key_modes import is_exposed
from dwd.base.user_files import read_keys
from dwd.net.http.tls import load_chain_and_key, new_server_context
from dwd.net.keys.fips import OpenSsl, require_fips
from dwd.net.pki import identity
from dwd.net.pki.peers import check_validity, load_certificate
from dwd.node.config.faults import Fault
from dwd.node.config.settings import Settings
from dwd.runtime import portable
from dwd.runtime.config.values import Address
from dwd.runtime.wal_index import require_shared_mappings

EARLIEST = datetime(2025, 1, 1, tzinfo=UTC)
LATEST = datetime(2100, 1, 1, tzinfo=UTC)


def check(settings: Settings, *, clock: Clock, own_ports: Container[int] = ()) -> list[Fault]:
    """Returns all problems found. It does not try to bind `own_ports`, on which this node's daemon already listens."""
    return [
        *_check_clock(clock),
        *_check_fips(settings),
        *_check_directories(settings),
        *_check_identity(settings, clock),
        *_check_certificates(settings, clock),
        *_check_egress(settings),
        *_check_hook(settings.upgrade.hook),
        *check_listeners(settings, own_ports),
    ]


def _check_clock(clock: Clock) -> Iterator[Fault]:
    now = datetime.fromtimestamp(clock.unix_ms() / 1000, UTC)
    if not EARLIEST <= now < LATEST:
        yield Fault(
            path="",
            message=f"this machine's clock shows {now:%Y-%m-%d %H:%M} UTC",
            hint="correct the clock and enable NTP",
        )


def _check_fips(settings: Settings) -> Iterator[Fault]:
    if settings.crypto.fips:
        try:
            require_fips(OpenSsl())
        except DwError as error:
            yield Fault(path="crypto.fips", message=error.message, hint=error.hint)


def _check_egress(settings: Settings) -> Iterator[Fault]:
    try:
        settings.egress.load()
    except DwError as error:
        path, _, problem = error.message.partition(": ")
        yield Fault(path=path, message=problem)


def _check_hook(program: Path | None) -> Iterator[Fault]:
    if program is not None and not (os.access(program, os.X_OK) and portable.is_file(program)):
        yield Fault(path="upgrade.hook", message=f"{program} is not executable by this user")


def _check_directories(settings: Settings) -> Iterator[Fault]:
    yield from _check_creatable("node.data_dir", settings.node.data_dir)
    yield from _check_creatable("node.identity_dir", settings.node.identity_dir)
    for index, device in enumerate(settings.device):
        place = f"device[{index}].path"
        if device.path == settings.default_device_path:
            yield from _check_creatable(place, device.path)
        elif not portable.is_dir(device.path):
            yield Fault(
                path=place,
                message=f"{device.path} does not exist",
                hint="mount the disk, and create the directory on it",
            )
        elif not os.access(device.path, os.R_OK | os.W_OK | os.X_OK):
            yield Fault(path=place, message=f"{device.path} is not writable by this user")
        else:
            yield from _check_mappings(place, device.path)


def _check_creatable(place: str, path: Path) -> Iterator[Fault]:
    """Checks that the directory, or else its nearest existing parent, is writable."""
    existing = path
    try:
        while not portable.exists(existing) and existing != existing.parent:
            existing = existing.parent
    except OSError as error:
        yield Fault(path=place, message=f"cannot access {path}: {error.strerror}")
        return
    if not portable.is_dir(existing):
        yield Fault(path=place, message=f"{existing} is not a directory")
    elif not os.access(existing, os.R_OK | os.W_OK | os.X_OK):
        what = f"{path} is not writable" if existing == path else f"{path} cannot be created in {existing}"
        yield Fault(path=place, message=f"{what} by this user")
    elif place != "node.identity_dir":
        yield from _check_mappings(place, existing)


def _check_mappings(place: str, directory: Path) -> Iterator[Fault]:
    try:
        require_shared_mappings(directory)
    except DwError as error:
        yield Fault(path=place, message=error.message, hint=error.hint)


def _check_identity(settings: Settings, clock: Clock) -> Iterator[Fault]:
    """Reports a damaged or expired identity. A missing one is not an error."""
    directory = settings.node.identity_dir
    try:
        if identity.exists(directory):
            identity.load(directory, clock=clock)
    except DwError as error:
        yield Fault(path="node.identity_dir", message=error.message, hint=error.hint)
    except OSError as error:
        yield Fault(path="node.identity_dir", message=f"cannot read {directory}: {error.strerror}")


def _check_certificates(settings: Settings, clock: Clock) -> Iterator[Fault]:
    tls = settings.tls
    for listener, certificate, key in (
        ("s3", tls.s3_certificate, tls.s3_key),
        ("admin", tls.admin_certificate, tls.admin_key),
        ("postgres", tls.postgres_certificate, tls.postgres_key),
    ):
        if certificate is None or key is None:
            continue
        unreadable = [
            Fault(path=f"tls.{listener}_{name}", message=f"cannot read {path}: {reason}")
            for name, path in (("certificate", certificate), ("key", key))
            if (reason := _find_read_error(path)) is not None
        ]
        yield from unreadable or _check_key_pair(listener, certificate, key, clock)


def _check_key_pair(listener: str, certificate: Path, key: Path, clock: Clock) -> Iterator[Fault]:
    try:
        check_validity(load_certificate(read_keys(certificate)), clock, what=str(certificate))
    except DwError as error:
        yield Fault(path=f"tls.{listener}_certificate", message=error.message, hint=error.hint)
        return
    try:
        load_chain_and_key(new_server_context(), read_keys(certificate), read_keys(key))
    except OSError as error:
        reason = getattr(error, "reason", None) or error
        yield Fault(path=f"tls.{listener}_key", message=f"{key} does not match {certificate}: {reason}")
    if is_exposed(key.stat().st_mode & 0o007, os.environ):
        yield Fault(
            path=f"tls.{listener}_key", message=f"{key} is world-readable", hint=f"chmod 640 {quote_for_shell(key)}"
        )


def _find_read_error(path: Path) -> str | None:
    try:
        read_keys(path)
    except OSError as error:
        return error.strerror or "input/output error"
    return None


def check_listeners(settings: Settings, own_ports: Container[int] = ()) -> Iterator[Fault]:
    for name, address in settings.listen_addresses.items():
        if address.port in own_ports:
            continue
        reason = _find_bind_error(address)
        if reason is not None:
            yield Fault(path=name, message=f"cannot listen on {address}: {reason}", hint="see `ss -ltnp`")


def _find_bind_error(address: Address) -> str | None:
    try:
        family, kind, protocol, _, target = socket.getaddrinfo(
            address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )[0]
        with socket.socket(family, kind, protocol) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(target)
    except OSError as error:
        return error.strerror or str(error)
    return None
