"""Records that a store stands in for MinIO, so that its policies mean what they mean there.

Invariant: only a new store gets the marker, and no store loses it. Either change would give the stored policies another
meaning, and so open access. Restores, joins of regions and rollbacks check this.
"""

from __future__ import annotations

import json
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists
from dwd.base.frozen import frozen
from dwd.base.json_form import to_json
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import ChangeIam
from dwd.meta.core.control.iam.details import IAM_API
from dwd.meta.core.control.iam.entities import CREATED, DOCUMENT, YES, Entity, Verb, build_edit
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.replicated.records import DEFAULT, RecordKind, ReplicatedRecords
from dwd.meta.view import ControlView


@frozen
class StandIn:
    """The marker, whose presence is all that counts."""


STAND_IN = RecordKind(name="minio.stand-in", shape=StandIn)
MARKER_PATH = STAND_IN.build_path(DEFAULT)
SET_MARKER = SetRecord(path=MARKER_PATH, body=to_json(StandIn()) + b"\n")
"""The command with which a restore marks an empty cluster, before it adds any policy."""
CONSOLE_ADMIN = "consoleAdmin"
_EVERYWHERE = {"Resource": ["arn:aws:s3:::*"]}
_DIAGNOSTICS = "BandwidthMonitor ConsoleLog OBDInfo Profiling Prometheus ServerInfo ServerTrace TopLocksInfo"
_POLICIES = {
    CONSOLE_ADMIN: [{"Action": ["admin:*"]}, {"Action": ["kms:*"]}, {"Action": ["s3:*"], **_EVERYWHERE}],
    "diagnostics": [{"Action": [f"admin:{name}" for name in _DIAGNOSTICS.split()], **_EVERYWHERE}],
}
"""What MinIO predefines beyond dwd's built-in policies. Only their S3 actions grant anything."""


def stands_in_for_minio(view: ControlView) -> bool:
    """Returns whether the store has the marker. The read is cached. Raises Unavailable without the cluster state."""
    return view.find_record(MARKER_PATH) is not None


async def mark_new_store(meta: MetaClient, clock: Clock, root: str, *, deadline: float) -> None:
    """Stores the marker and MinIO's predefined policies, and grants the IAM API to the user `root`. Idempotent."""
    await ReplicatedRecords(STAND_IN, meta=meta, clock=clock).put(DEFAULT, StandIn())
    for name, statements in _POLICIES.items():
        document = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **entry} for entry in statements]}
        attributes = {CREATED: str(clock.unix_ms()), DOCUMENT: json.dumps(document)}
        with suppress(AlreadyExists):
            edit = build_edit(Entity.POLICY, name, attributes, Verb.CREATE)
            await meta.control(ChangeIam(edits=(edit,)), deadline=deadline)
    await meta.control(ChangeIam(edits=(build_edit(Entity.USER, root, {IAM_API: YES}),)), deadline=deadline)
