"""Records when the cluster's keyring was last rotated, so that the age of keys can be checked against policy."""

from dwd.base.clock import Clock
from dwd.base.errors import Conflict
from dwd.base.frozen import frozen
from dwd.base.json_form import to_json
from dwd.meta.client import MetaClient
from dwd.meta.core.command_versions import TOO_EARLY
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Records

_KIND = "keyring.rotation"


@frozen
class Rotation:
    unix_ms: int


async def record_keyring_rotation(job: RunningJob, clock: Clock) -> None:
    """Stores the time of the rotation in the control Raft group.

    Does nothing if the cluster does not support the `SetRecord` command yet.
    """
    try:
        await job.control(SetRecord(path=f"{_KIND}/last", body=to_json(Rotation(unix_ms=clock.unix_ms()))))
    except Conflict as error:
        if error.code != TOO_EARLY:
            raise


def rotated_unix_ms(meta: MetaClient, clock: Clock) -> int:
    """Returns the time of the last rotation, or 0 if none is known. Reads this node's replica of the control group."""
    known = Records(_KIND, Rotation, meta=meta, clock=clock).read_local(meta.view)
    return known[0].value.unix_ms if known else 0
