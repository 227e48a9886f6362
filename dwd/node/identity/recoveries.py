"""What `dwd recover-identity` did on this node: kept beside the identity, told by the daemon when it starts.

recovered.json   a list, oldest first: when, by whom, which certificate took the place of which
"""

from __future__ import annotations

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
    """`serial` is of the certificate that was made, in hex; times are Unix milliseconds."""

    unix_ms: int
    user: str
    expired_unix_ms: int
    until_unix_ms: int
    authority: str
    serial: str
    clock_trusted: bool
    """Whoever ran it said that the clock is right."""


def recoveries(files: Files, paths: Paths) -> tuple[Recovery, ...]:
    """Read the recoveries, the oldest first. It is a record, not a rule: one that cannot be read is none."""
    if not files.exists(paths.recovered):
        return ()
    names = {field.name for field in fields(Recovery)}
    try:
        found = json.loads(files.read(paths.recovered))
        return tuple(Recovery(**{name: one[name] for name in names}) for one in found)
    except (ValueError, KeyError, TypeError, DwError):
        _log.error("cannot read the record of identity recoveries", path=str(paths.recovered))
        return ()


def record(files: Files, paths: Paths, recovery: Recovery) -> None:
    """Write a recovery down, durably. Raises StorageFailed."""
    kept = (*recoveries(files, paths), recovery)[-KEPT_MAX:]
    write_private(paths.recovered, json.dumps([asdict(one) for one in kept], indent=2).encode() + b"\n")


def tell(files: Files, paths: Paths) -> None:
    """Say in the daemon's log what was done while it did not run."""
    for one in recoveries(files, paths):
        _log.warning("this node's certificate was recovered", **asdict(one))


def audit(files: Files, paths: Paths, credential: Credential, trail: AuditLog) -> None:
    """Tell the audit trail when the daemon starts with a recovered certificate. It does so at each such start."""
    if (recovery := _recovery_of(files, paths, credential)) is not None:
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


def recovered_since(files: Files, paths: Paths, credential: Credential) -> datetime | None:
    """Return when the node's certificate begins, if it is one that a recovery made; None of any other."""
    if _recovery_of(files, paths, credential) is None:
        return None
    return load_certificate(credential.certificate).not_valid_before_utc


def _recovery_of(files: Files, paths: Paths, credential: Credential) -> Recovery | None:
    serial = f"{load_certificate(credential.certificate).serial_number:x}"
    return next((one for one in recoveries(files, paths) if one.serial == serial), None)
