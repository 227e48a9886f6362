"""Records the runs of `dwd recover-identity`, which replaces a node's expired certificate.

The record is identity_dir/recovered.json, and the daemon logs it when it starts. The file is a list, oldest first. Each
entry says when the command ran, who ran it, and which certificate replaced which.
"""

import json
from dataclasses import asdict, fields
from datetime import datetime

import structlog

from dwd.base.errors import DwError
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.frozen import frozen
from dwd.features.audit.recording.ports import AuditLog
from dwd.net.pki.credentials import Credential
from dwd.net.pki.peers import load_certificate
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files
from dwd.runtime.private_files import write_private

KEPT_MAX = 50
ACTION = "node:RecoverIdentity"
_log = structlog.get_logger("dwd.node")


@frozen
class Recovery:
    """One recovery. `serial` is the new certificate's serial number in hex."""

    unix_ms: int
    user: str
    expired_unix_ms: int
    until_unix_ms: int
    authority: str
    serial: str
    clock_trusted: bool
    """Whether the operator confirmed that the clock is right."""


def read_recoveries(files: Files, paths: Paths) -> tuple[Recovery, ...]:
    """Returns the recorded recoveries, oldest first. An unreadable file is logged and counts as empty."""
    if not files.exists(paths.identity_recovery_file):
        return ()
    names = {field.name for field in fields(Recovery)}
    try:
        entries = json.loads(files.read(paths.identity_recovery_file))
        return tuple(Recovery(**{name: entry[name] for name in names}) for entry in entries)
    except ValueError, KeyError, TypeError, DwError:
        _log.error("cannot read the record of identity recoveries", path=str(paths.identity_recovery_file))
        return ()


def record_recovery(files: Files, paths: Paths, recovery: Recovery) -> None:
    """Appends a recovery to the record durably. Raises StorageFailed."""
    recent = (*read_recoveries(files, paths), recovery)[-KEPT_MAX:]
    write_private(
        paths.identity_recovery_file, json.dumps([asdict(entry) for entry in recent], indent=2).encode() + b"\n"
    )


def log_recoveries(files: Files, paths: Paths) -> None:
    """Logs a warning for each recorded recovery."""
    for recovery in read_recoveries(files, paths):
        _log.warning(
            "this node's certificate was recovered", **asdict(recovery), hint="if unexpected, see `dwctl audit query`"
        )


def audit_identity_recovery(files: Files, paths: Paths, credential: Credential, trail: AuditLog) -> None:
    """Records an audit event each time the daemon starts with a recovered certificate."""
    if (recovery := _find_recovery(files, paths, credential)) is not None:
        trail.note(
            AuditEvent(
                at_ms=recovery.unix_ms,
                kind=Kind.ADMIN,
                outcome=Outcome.OK,
                action=ACTION,
                user=f"host/{recovery.user}",
                certificate=recovery.serial,
                detail=json.dumps(asdict(recovery)),
            )
        )


def find_recovered_validity_start(files: Files, paths: Paths, credential: Credential) -> datetime | None:
    """Returns the start of the certificate's validity if a recovery issued it, or else None."""
    if _find_recovery(files, paths, credential) is None:
        return None
    return load_certificate(credential.certificate).not_valid_before_utc


def _find_recovery(files: Files, paths: Paths, credential: Credential) -> Recovery | None:
    serial = f"{load_certificate(credential.certificate).serial_number:x}"
    return next((recovery for recovery in read_recoveries(files, paths) if recovery.serial == serial), None)
