"""Stores remotes: the external S3 servers that imports, mirrors and backups use.

The table `remotes` holds each server's address and credentials, by name. It exists from schema version 7 of the control
Raft group.
"""

import re
from typing import assert_never

from dwd.base import gates
from dwd.base.errors import Busy, Conflict, InvalidArgument, NotFound
from dwd.base.ids import JobId, Stamp, job_name
from dwd.base.notifications import UNNAMED_WEBHOOK
from dwd.meta.core.control.commands import RemoteCommand, RemoveRemote, SetRemote
from dwd.meta.core.control.job_rows import OVER, decode_arguments
from dwd.meta.core.control.keyring_version import require_current_key
from dwd.meta.core.control.queries import RemotesAnswer
from dwd.meta.core.control.rows import KeySource, RemoteRow
from dwd.meta.core.control.state import Control, Part, check_text
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader, Tx, has_version, is_control

VERSION = gates.REMOTES
"""The first version of the control group that has remotes."""
REMOTES_MAX = 100
AUTHORITY_BYTES_MAX = 32 * 1024
SEALED_BYTES_MAX = 8 * 1024
ARGUMENT = "remote"
"""The name of the job argument that says which remote a job uses."""
_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}")
_TABLE = """
CREATE TABLE remotes (
    name TEXT PRIMARY KEY,
    endpoint TEXT NOT NULL,            -- empty: AWS
    region TEXT NOT NULL,
    virtual_host INTEGER NOT NULL,
    authority BLOB NOT NULL,           -- PEM; empty: those of the system
    source INTEGER NOT NULL,           -- dwd.meta.core.control.remote_rows.KeySource
    profile TEXT NOT NULL,
    access_key TEXT NOT NULL,
    sealed_keys BLOB NOT NULL,
    changed INTEGER NOT NULL,
    changed_by TEXT NOT NULL
) STRICT, WITHOUT ROWID
"""


def upgrade(tx: Tx) -> None:
    """Creates the table of remotes in the control group. Does nothing in other groups."""
    if is_control(tx):
        tx.run(_TABLE)


def is_supported(reader: Reader) -> bool:
    """Returns whether the control group's schema version supports remotes."""
    return has_version(reader, VERSION)


def apply(control: Control, command: RemoteCommand, at: At) -> Receipt:
    """Sets or removes a remote. Any DwError is raised before the first write."""
    match command:
        case SetRemote():
            receipt = set_remote(control, command, at)
        case RemoveRemote():
            receipt = remove_remote(control, command, at)
        case _:
            assert_never(command)
    control.touched.add(Part.REMOTES)
    return receipt


def set_remote(control: Control, command: SetRemote, at: At) -> Receipt:
    is_unnamed_webhook = command.name == UNNAMED_WEBHOOK and has_version(control.tx, gates.WEBHOOK_ADDRESSES)
    if _NAME.fullmatch(command.name) is None and not is_unnamed_webhook:
        raise InvalidArgument("meta.remote", "a remote's name has 1 to 63 letters, digits, dots, dashes, underscores")
    check_text(command.endpoint, command.region, command.profile, command.access_key, command.changed_by)
    if len(command.authority) > AUTHORITY_BYTES_MAX or len(command.sealed_keys) > SEALED_BYTES_MAX:
        raise InvalidArgument("meta.blob_length", "the certificates or keys of a remote are too long")
    if (command.source is KeySource.STORED) != bool(command.sealed_keys):
        raise InvalidArgument("meta.remote_keys", "a remote's keys are stored, or come from the nodes")
    require_current_key(control, command.sealed_keys)
    existed = control.tx.row("SELECT 1 FROM remotes WHERE name = ?", (command.name,)) is not None
    count = control.tx.row("SELECT count(*) FROM remotes") or (0,)
    if not existed and count[0] >= REMOTES_MAX:
        raise Busy("meta.remotes", f"there may be {REMOTES_MAX} remotes")
    control.tx.run(
        "INSERT OR REPLACE INTO remotes VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (
            command.name,
            command.endpoint,
            command.region,
            int(command.virtual_host),
            command.authority,
            command.source,
            command.profile,
            command.access_key,
            command.sealed_keys,
            at.stamp,
            command.changed_by,
        ),
    )
    return Receipt(index=at.index, stamp=at.stamp, existed=existed)


def remove_remote(control: Control, command: RemoveRemote, at: At) -> Receipt:
    if control.tx.row("SELECT 1 FROM remotes WHERE name = ?", (command.name,)) is None:
        raise NotFound("meta.no_such_remote", f"there is no remote {command.name[:64]!r}")
    blocking_job = next((job for job, names in _list_remotes_in_use(control.tx) if command.name in names), None)
    if blocking_job is not None:
        raise Conflict(
            "meta.remote_in_use",
            f"job {job_name(blocking_job)} uses remote {command.name}",
            hint=f"end it first: `dwctl job cancel {job_name(blocking_job)}`",
        )
    control.tx.run("DELETE FROM remotes WHERE name = ?", (command.name,))
    return Receipt(index=at.index, stamp=at.stamp, existed=True)


def list_remotes(reader: Reader) -> RemotesAnswer:
    """Returns all remotes in name order."""
    if not is_supported(reader):
        return RemotesAnswer(remotes=())
    rows = reader.rows(
        "SELECT name, endpoint, region, virtual_host, authority, source, profile, access_key, sealed_keys, changed,"
        " changed_by FROM remotes ORDER BY name"
    )
    return RemotesAnswer(
        remotes=tuple(
            RemoteRow(
                name=row[0],
                endpoint=row[1],
                region=row[2],
                virtual_host=bool(row[3]),
                authority=row[4],
                source=KeySource(row[5]),
                profile=row[6],
                access_key=row[7],
                sealed_keys=row[8],
                changed=Stamp(row[9]),
                changed_by=row[10],
            )
            for row in rows
        )
    )


def _list_remotes_in_use(reader: Reader) -> list[tuple[JobId, set[str]]]:
    """Returns each unfinished job with the names of the remotes that it uses."""
    rows = reader.rows("SELECT job, arguments FROM jobs WHERE state NOT IN (?, ?, ?) ORDER BY job", OVER)
    return [
        (JobId(job), {argument.value for argument in decode_arguments(arguments) if argument.name == ARGUMENT})
        for job, arguments in rows
    ]
