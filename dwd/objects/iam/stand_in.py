"""Records that a store stands in for MinIO, so that its policies mean what they mean there.

Invariant: only an empty store gets or loses the marker. Either change would give stored policies another meaning, and
so open access. Restores, joins of regions and rollbacks check this.
"""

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
"""The command with which a restore or a join marks an empty cluster, before it adds any policy."""
FIRST_SETTINGS = {"console.users": "true", "s3.any_region": "true"}
"""The values of node settings with which such a cluster begins."""
CONSOLE_ADMIN = "consoleAdmin"
_EVERYWHERE = {"Resource": ["arn:aws:s3:::*"]}
_DIAGNOSTICS = "BandwidthMonitor ConsoleLog OBDInfo Profiling Prometheus ServerInfo ServerTrace TopLocksInfo"
PREDEFINED_POLICIES = {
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
    await meta.refresh_view(deadline=deadline)  # the rest of the setup reads the marker from the view
    for name, statements in PREDEFINED_POLICIES.items():
        document = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **entry} for entry in statements]}
        attributes = {CREATED: str(clock.unix_ms()), DOCUMENT: json.dumps(document)}
        with suppress(AlreadyExists):
            edit = build_edit(Entity.POLICY, name, attributes, Verb.CREATE)
            await meta.control(ChangeIam(edits=(edit,)), deadline=deadline)
    await meta.control(ChangeIam(edits=(build_edit(Entity.USER, root, {IAM_API: YES}),)), deadline=deadline)


async def unmark_empty_store(meta: MetaClient, *, deadline: float) -> None:
    """Undoes `mark_new_store`, so that nothing of it passes to the regions that the store joins. Idempotent."""
    view = meta.view
    edits = [build_edit(Entity.USER, name, {IAM_API: ""}) for name in view.iam_names(Entity.USER, IAM_API)]
    policies = PREDEFINED_POLICIES.keys() & view.iam_names(Entity.POLICY)
    edits += (build_edit(Entity.POLICY, name, {}, Verb.DELETE) for name in sorted(policies))
    if edits:
        await meta.control(ChangeIam(edits=tuple(edits)), deadline=deadline)
    await meta.control(SetRecord(path=MARKER_PATH, body=b""), deadline=deadline)
