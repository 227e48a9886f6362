"""The job "keyring.rotate", which creates a new cluster key and rewraps (re-encrypts) all other keys with it.

A rotation has these steps:

1. It creates the new key, encrypts a copy for every node, and stores all copies with one atomic command.
2. It rewraps the CA key, access key secrets, bucket keys and named (SSE-KMS) keys, page by page.
3. It removes the old key from every node's keyring, once nothing is wrapped with that key.

Objects are not touched, because the cluster key does not wrap their data keys. Bucket keys, named keys and customers'
keys do. A node that is down gets its keyring from the control Raft group later.

A crash at any point is safe. A new key that was not committed is discarded, each wrapped key is replaced by
compare-and-swap, and old keys stay until the last step.
"""

import json
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, InvalidArgument, InvariantViolation, Unavailable
from dwd.base.ids import NodeId, hex_id
from dwd.cluster.keyring_rotation import record_keyring_rotation
from dwd.meta.core.control.commands import RetireKeys, RewrapBoxes, RotateKeyring
from dwd.meta.core.control.queries import GetTopology, ListBoxes, Topology
from dwd.meta.core.control.rows import BoxChange, BoxKind, Liveness, SealedBox, SealedRing
from dwd.meta.core.query import Query
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.net.keys.keyring import Keyring, encrypt_keyring
from dwd.net.pki.rewrap import Rewrapper

STEPS = ("make the new key", "wrap keys anew", "retire the old key")  # stored text
READ_SECONDS = 10.0
PAGE = 500
WAIT_SECONDS = 0.2
ADOPTED_WITHIN = 100
"""How many times a step polls for the new keyring to reach this node, before the step fails and is retried later."""


class Control(Protocol):
    """The metadata reads that the job needs."""

    async def read[A](self, query: Query[A], *, deadline: float) -> A: ...


class RotateKind(JobKind):
    """The job that rotates the cluster's keyring. It takes no arguments.

    A cancellation leaves the old keys in the keyring. The next rotation retires them.
    """

    name = "keyring.rotate"

    def __init__(self, *, node: NodeId, meta: Control, ring: Keyring, clock: Clock) -> None:
        self._node, self._meta, self._ring, self._clock = node, meta, ring, clock

    async def plan(
        self,
        arguments: Mapping[str, str],
        *,
        force: bool,  # noqa: ARG002 - nothing is refused that could be forced
    ) -> JobPlan:
        if arguments:
            raise InvalidArgument("job.unknown_argument", f"{self.name} takes no arguments")
        topology = await self._read_topology()
        present = _get_keyring_version(topology)
        counts = dict.fromkeys(BoxKind, 0)
        for kind in BoxKind:
            async for page in self._read_pages(kind):
                counts[kind] += len(page)
        away = [row.name for row in topology.nodes if row.liveness is Liveness.DOWN]
        wrapped = (
            f"keys to rewrap: {counts[BoxKind.BUCKET]} bucket keys, {counts[BoxKind.NAMED_KEY]} named keys, "
            f"{counts[BoxKind.ACCESS_KEY]} access keys, {counts[BoxKind.REMOTE]} remotes, the CA key"
        )
        return JobPlan(
            steps=STEPS,
            lines=(
                f"the cluster keys are rotated from version {present} to {present + 1} on {len(topology.nodes)} nodes",
                wrapped,
                "objects are not modified",
            ),
            warnings=(f"these nodes get the new key when they return: {', '.join(sorted(away))}",) if away else (),
            total=sum(counts.values()),
            unit="keys",
            details=json.dumps({"from": present}, sort_keys=True).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        version = 1 + int(json.loads(job.plan.details)["from"])
        match job.step:
            case 0:
                await self._create_key(job, version)
            case 1:
                await self._rewrap_keys(job, version)
            case 2:
                await self._rewrap_keys(job, version)  # what came while the step before ended
                topology = await self._read_topology()
                rings = self._encrypt_for_nodes(topology, self._ring.without_old_keys())
                await _propose(job, RetireKeys(version=version, rings=rings))
            case _:
                raise InvariantViolation(f"{self.name} has no step {job.step}")

    async def verify(self, job: RunningJob) -> None:
        """Ensures that every key can be unwrapped with the new key alone."""
        version = 1 + int(json.loads(job.plan.details)["from"])
        await self._wait_for_keyring(job, lambda: self._ring.versions == (version,))
        await self._rewrap_keys(job, version)
        await record_keyring_rotation(job, self._clock)
        job.conclude(
            f"all keys are wrapped with version {version}; older versions were removed from every node's keyring"
        )

    async def _create_key(self, job: RunningJob, version: int) -> None:
        topology = await self._read_topology()
        present = _get_keyring_version(topology)
        if present == version:
            return  # an earlier runner did
        if present != version - 1:
            raise Conflict(
                "keyring.changed", f"the keyring is already at version {present}", hint="start the rotation again"
            )
        await self._wait_for_keyring(job, lambda: self._ring.active_version == present)
        rings = self._encrypt_for_nodes(topology, self._ring.with_new_key())
        await _propose(job, RotateKeyring(version=version, rings=rings))

    async def _rewrap_keys(self, job: RunningJob, version: int) -> None:
        await self._wait_for_keyring(job, lambda: self._ring.active_version == version)
        rewrapper, done = Rewrapper(self._ring), 0
        for kind in BoxKind:
            async for page in self._read_pages(kind):
                changes = tuple(
                    BoxChange(kind=kind, name=entry.name, old=entry.box, new=_rewrap(rewrapper, entry))
                    for entry in page
                    if not rewrapper.is_current(entry.box)
                )
                if changes:
                    await job.control(RewrapBoxes(boxes=changes))
                done += len(page)
                await job.report(done=done)

    async def _wait_for_keyring(self, job: RunningJob, is_so: Callable[[], bool]) -> None:
        """Waits until this node's keyring satisfies the predicate. Raises Unavailable on timeout."""
        for _ in range(ADOPTED_WITHIN):
            self._ring.refresh()
            if is_so():
                return
            await job.wait(WAIT_SECONDS)
        raise Unavailable("keyring.behind", f"node {hex_id(self._node)} has not received the latest keys yet")

    async def _read_topology(self) -> Topology:
        return await self._meta.read(GetTopology(), deadline=self._clock.monotonic() + READ_SECONDS)

    async def _read_pages(self, kind: BoxKind) -> AsyncIterator[tuple[SealedBox, ...]]:
        after, more = "", True
        while more:
            query = ListBoxes(kind=kind, after=after, limit=PAGE)
            answer = await self._meta.read(query, deadline=self._clock.monotonic() + READ_SECONDS)
            if answer.boxes:
                yield answer.boxes
                after = answer.boxes[-1].name
            more = answer.more and bool(answer.boxes)

    def _encrypt_for_nodes(self, topology: Topology, ring: Keyring) -> tuple[SealedRing, ...]:
        return tuple(SealedRing(node=row.node, box=encrypt_keyring(ring, row.sealing_key)) for row in topology.nodes)


async def _propose(job: RunningJob, command: RotateKeyring | RetireKeys) -> None:
    """Proposes the command. Raises Unavailable if the nodes or keys have changed, so that the step is retried."""
    try:
        await job.control(command)
    except Conflict as error:
        if not error.code.startswith("meta.keyring_"):
            raise
        raise Unavailable("keyring.changing", error.message) from error


def _get_keyring_version(topology: Topology) -> int:
    if topology.cluster is None:
        raise Unavailable(
            "cluster.not_initialised", "this node has not loaded the cluster state yet", hint="retry in a few seconds"
        )
    return topology.cluster.keyring_version


def _rewrap(rewrapper: Rewrapper, entry: SealedBox) -> bytes:
    match entry.kind:
        case BoxKind.AUTHORITY:
            return rewrapper.rewrap_authority_key(entry.box)
        case BoxKind.ACCESS_KEY:
            return rewrapper.rewrap_access_key(entry.name, entry.box)
        case BoxKind.BUCKET:
            return rewrapper.rewrap_bucket_key(entry.name, entry.box)
        case BoxKind.NAMED_KEY:
            return rewrapper.named_key(entry.name, entry.box)
        case BoxKind.REMOTE:
            return rewrapper.rewrap_remote_keys(entry.name, entry.box)
        case BoxKind.RECORD:
            return rewrapper.rewrap_record_secret(entry.name, entry.box)
