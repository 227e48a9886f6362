"""Creates the audit log's signing key and its Raft group (the audit group).

This happens as soon as the control group, which is the Raft group for cluster-wide state, runs a version that supports
the audit log:

1. The control group's leader stores a new key in the control group, and names itself the bootstrap node.
2. The bootstrap node creates the audit group, with itself as the only voter.
3. The bootstrap node records in the control group that the audit group exists.

Invariant: there is never a second audit group. Only the bootstrap node creates the group, and no other node adds
members or records before step 3. Until then, the bootstrap node can safely start over if it loses its disk. If it is
removed from the cluster, another node takes its place.

If all replicas are lost, an operator can restart the log, which undoes step 3. The bootstrap node then creates a new
group, writes an event about the restart into the new log, and repeats step 3.
"""

from dataclasses import replace
from typing import Protocol

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.clock import Clock
from dwd.base.errors import InvariantViolation
from dwd.base.formats.audit.events import AuditEvent, encode_event
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, NodeId, ReplicaId
from dwd.base.json_form import to_json
from dwd.base.limits import CALL_SECONDS
from dwd.features.audit.recording.core.queries import FormerKey
from dwd.meta.client import MetaClient
from dwd.meta.core.audit.commands import FOUNDED_KIND, VERSION, AppendActs
from dwd.meta.core.control.records.commands import ABSENT, SetRecord, SetRecords
from dwd.meta.core.migrations.commands import BY_FOUNDING
from dwd.meta.records import Kept, Records
from dwd.net.keys.keyring import Keyring
from dwd.raft.core.types import Configuration, Member, MemberRole
from dwd.runtime.worker import Progress

KEY_KIND = "trail-key"
NAME = "current"


@frozen
class BootstrapState:
    node: int
    at_ms: int
    former: tuple[FormerKey, ...] = ()
    restarts: int = 0
    note: bytes = b""
    """The encoded audit event that records a restart of the audit log.

    It is normally the first event of the new log. Events can precede it only if a node was already sending them when
    the old log was lost.
    """


class BootstrapHost(Protocol):
    async def bootstrap(self, group: GroupId, configuration: Configuration) -> None: ...


class Bootstrapper:
    """The worker that creates the audit group. Changes in the control group wake it."""

    name = "audit.found"

    def __init__(self, *, node: NodeId, meta: MetaClient, host: BootstrapHost, ring: Keyring, clock: Clock) -> None:
        self._node, self._meta, self._host, self._clock = node, meta, host, clock
        self._claims = Records(KEY_KIND, BootstrapState, meta=meta, clock=clock, ring=ring)
        self._groups = Records(FOUNDED_KIND, BootstrapState, meta=meta, clock=clock)

    @property
    def idle_seconds(self) -> float:
        return 3600.0 if self._meta.has_trail() else 2.0

    async def work(self) -> Progress:
        """Creates the audit group if it does not exist."""
        if not self._meta.has_trail():
            await self._create_group()
        return Progress.IDLE

    async def _create_group(self) -> None:
        state = BootstrapState(node=self._node, at_ms=self._clock.unix_ms())
        claim = await self._claims.find(NAME)
        if await self._groups.find(NAME) is not None:  # the local control state was stale
            return
        if claim is None or self._meta.view.topology().node(NodeId(claim.value.node)) is None:
            if not self._meta.leads(CONTROL_GROUP):
                return
            secret = None if claim else Ed25519PrivateKey.generate().private_bytes_raw()
            state = replace(claim.value, node=state.node, at_ms=state.at_ms) if claim else state
            await self._claims.put(NAME, state, expected=claim.revision if claim else ABSENT, secret=secret)
        elif claim.value.node != self._node:
            return
        else:
            state = claim.value
        voter = Member(node=self._node, replica=ReplicaId(self._meta.random_id()), role=MemberRole.VOTER)
        await self._host.bootstrap(AUDIT_GROUP, Configuration(members=(voter,)))
        for version in range(max(VERSION, self._meta.version(AUDIT_GROUP)), self._meta.version(CONTROL_GROUP)):
            await self._meta.set_version(
                AUDIT_GROUP, version + 1, deadline=self._clock.monotonic() + CALL_SECONDS, by=BY_FOUNDING
            )
        if state.note:
            note = AppendActs(node=self._node, stream=state.at_ms, number=1, acts=(state.note,))
            await self._meta.trail(note, deadline=self._clock.monotonic() + CALL_SECONDS)
        await self._groups.put(
            NAME, BootstrapState(node=state.node, at_ms=state.at_ms, restarts=state.restarts), expected=ABSENT
        )


class Restart:
    """Restarts a lost audit log by requesting a new Raft group. The signing key stays the same."""

    def __init__(self, *, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._claims = Records(KEY_KIND, BootstrapState, meta=meta, clock=clock)
        self._groups = Records(FOUNDED_KIND, BootstrapState, meta=meta, clock=clock)

    def count(self) -> int:
        """Returns the number of restarts, according to the local copy of the control state."""
        return sum(record.value.restarts for record in self._groups.read_local(self._meta.view))

    async def find_group_record(self) -> Kept[BootstrapState] | None:
        """Returns the record which says that the audit group exists, or None while the group is being created."""
        return await self._groups.find(NAME)

    async def request_restart(self, founded: Kept[BootstrapState], founder: NodeId, note: AuditEvent) -> None:
        """Asks the node `founder` to create a new audit group, and to write the event `note` into the new log.

        `founded` is the record of the old group, which must have no replica left. Raises Conflict if a newer group
        exists.
        """
        claim = await self._claims.find(NAME)
        if claim is None:
            raise InvariantViolation("the audit log has a group but no key")
        new = BootstrapState(
            node=founder,
            at_ms=note.at_ms,
            former=tuple(replace(key, last_root=0) for key in claim.value.former),
            restarts=founded.value.restarts + 1,
            note=encode_event(note),
        )
        changes = (
            SetRecord(path=f"{KEY_KIND}/{NAME}", body=to_json(new), expected=claim.revision),
            SetRecord(path=f"{FOUNDED_KIND}/{NAME}", body=b"", expected=founded.revision),
        )
        await self._meta.control(SetRecords(records=changes), deadline=self._clock.monotonic() + CALL_SECONDS)
