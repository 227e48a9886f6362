"""The jobs "authority.rotate" and "authority.drop", which replace the cluster's CA and remove the old one.

A rotation has these steps:

1. It creates a new CA, and stores its encrypted key in the control Raft group. Each node trusts the CA once it sees it
   there.
2. It waits until all nodes trust the new CA. This includes nodes that are down, which would otherwise be locked out.
3. It gives operators time to fetch the new CA. dwctl updates its trusted CAs whenever it contacts the cluster.
4. It makes the new CA the one that signs. One Raft command does this, and lists the nodes known to trust the CA.
5. It waits until each node has issued itself a certificate from the new CA. This causes no downtime.

The old CA stays trusted for existing operators and tokens until it is dropped. A crash at any point is safe: each step
resumes from the state of the control group and the nodes.
"""

import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, InvalidArgument, InvariantViolation, NotFound, SafetyRefused, Unavailable
from dwd.base.ids import NodeId, stamp_ms
from dwd.base.units import format_duration, join_first_few
from dwd.cluster.decommission.rpc.certificates import Held
from dwd.meta.core.control.commands import DropAuthority, StageAuthority, SwitchAuthority
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.core.control.rows import AuthorityRow, AuthorityState, ClusterRow, NodeRow
from dwd.meta.core.query import Query
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.net.keys.keyring import Keyring
from dwd.net.pki.authority import create_authority, encrypt_authority_key
from dwd.net.pki.trust import authority_name
from dwd.runtime.concurrency import map_concurrent

STEPS = (
    "make a new authority",
    "have all nodes trust it",
    "give operators time",
    "sign with it",
    "renew all nodes",
)
READ_SECONDS = 10.0
LOOK_SECONDS = 1.0
ASKED_AT_ONCE = 16
OPERATORS_MINUTES = 60
OPERATORS_MINUTES_MAX = 90 * 24 * 60


class Control(Protocol):
    """The metadata reads that the CA jobs need."""

    async def read[A](self, query: Query[A], *, deadline: float) -> A: ...


class Certificates(Protocol):
    """Fetches the certificate state of nodes."""

    async def held(self, node: NodeId) -> Held:
        """Returns the CA that issued the node's certificate, and the CAs that the node trusts.

        Raises DwError if the node does not respond.
        """
        ...


class Nodes:
    """Checks the certificate state of all nodes for the CA jobs."""

    def __init__(self, meta: Control, certificates: Certificates, clock: Clock) -> None:
        self._meta, self._certificates, self._clock = meta, certificates, clock

    async def topology(self) -> Topology:
        """Reads the current topology from the control group."""
        return await self._meta.read(GetTopology(), deadline=self._clock.monotonic() + READ_SECONDS)

    async def find_failing_nodes(self, is_so: Callable[[Held], bool]) -> tuple[tuple[NodeId, ...], tuple[str, ...]]:
        """Returns the ids of all nodes, and the names of those that fail the predicate or do not respond."""
        rows = (await self.topology()).nodes
        results = await map_concurrent(rows, lambda row: self._satisfies(row, is_so), at_once=ASKED_AT_ONCE)
        missing = sorted(row.name for row, passed in zip(rows, results, strict=True) if not passed)
        return tuple(row.node for row in rows), tuple(missing)

    async def _satisfies(self, row: NodeRow, is_so: Callable[[Held], bool]) -> bool:
        try:
            return is_so(await self._certificates.held(row.node))
        except DwError:
            return False

    async def wait_for(self, job: RunningJob, is_so: Callable[[Held], bool], what: str) -> tuple[NodeId, ...]:
        """Waits until all nodes satisfy the predicate, and returns their ids."""
        while True:
            nodes, missing = await self.find_failing_nodes(is_so)
            if not missing:
                return nodes
            await job.report(
                done=len(nodes) - len(missing), total=len(nodes), blocker=f"{what}: {join_first_few(missing)}"
            )
            await job.wait(LOOK_SECONDS)


class RotateAuthorityKind:
    """The job that rotates the CA. Its argument `operators_minutes` is how long operators get to fetch the new one."""

    name = "authority.rotate"

    def __init__(
        self, nodes: Nodes, ring: Keyring, clock: Clock, tell_regions: Callable[[], Awaitable[tuple[str, ...]]]
    ) -> None:
        """Creates the job kind.

        `tell_regions` sends the trusted CAs to the other regions, and returns the regions that still lack them.
        """
        self._nodes, self._ring, self._clock = nodes, ring, clock
        self._tell_regions = tell_regions

    async def plan(
        self,
        arguments: Mapping[str, str],
        *,
        force: bool,  # noqa: ARG002 - nothing is refused that could be forced
    ) -> JobPlan:
        minutes = _parse_minutes(arguments)
        topology = await self._nodes.topology()
        signing = authority_name(_require_cluster(topology).authority_certificate)
        if (row := _find_staged_ca(topology)) is not None:
            raise Conflict(
                "authority.rotating", f"a rotation to CA {row.name} is already in progress", hint="see `dwctl job list`"
            )
        _, away = await self._nodes.find_failing_nodes(lambda _: True)
        warnings = [f"the job waits until these nodes are back or removed: {join_first_few(away)}"] if away else []
        if minutes == 0:
            warnings.append(
                "no grace period: operators who run no dwctl command during the rotation will trust no node"
            )
        return JobPlan(
            steps=STEPS,
            lines=(
                f"a new CA replaces {signing} on {len(topology.nodes)} nodes",
                f"operators have {format_duration(minutes * 60)} to run any dwctl command, which picks up the new CA",
                f"{signing} stays trusted until it is dropped: dwctl cluster authority drop {signing}",
            ),
            warnings=tuple(warnings),
            total=len(topology.nodes),
            unit="nodes",
            details=json.dumps({"from": signing, "minutes": minutes}, sort_keys=True).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        old = str(json.loads(job.plan.details)["from"])
        new = await self._find_new_ca(old)
        match job.step:
            case 0:
                if new is None:
                    await self._stage_new_ca(job)
            case 1:
                name = _require_ca(new)
                await self._nodes.wait_for(
                    job, lambda held: name in held.trusted, "nodes that do not trust the new CA yet"
                )
            case 2:
                await self._wait_for_operators(job, old)
            case 3:
                await self._activate_new_ca(job, _require_ca(new), old)
            case 4:
                name = _require_ca(new)
                await self._nodes.wait_for(job, lambda held: held.issuer == name, "nodes without a new certificate")
            case _:
                raise InvariantViolation(f"{self.name} has no step {job.step}")

    async def verify(self, job: RunningJob) -> None:
        old = str(json.loads(job.plan.details)["from"])
        name = _require_ca(await self._find_new_ca(old))
        await self._nodes.wait_for(job, lambda held: held.issuer == name, "nodes without a new certificate")
        job.conclude(f"CA {name} is active; {old} stays trusted until you run dwctl cluster authority drop {old}")

    async def cancelled(self, job: RunningJob) -> None:
        """Drops the new CA, unless it is already signing certificates."""
        topology = await self._nodes.topology()
        row = _find_staged_ca(topology)
        if row is not None:
            await job.control(DropAuthority(name=row.name, nodes=tuple(node.node for node in topology.nodes)))

    async def _find_new_ca(self, old: str) -> str | None:
        """Returns the name of the CA that replaces `old`, or None if there is none. It need not be signing yet."""
        topology = await self._nodes.topology()
        row = _find_staged_ca(topology)
        if row is not None:
            return row.name
        signing = authority_name(_require_cluster(topology).authority_certificate)
        return None if signing == old else signing

    async def _stage_new_ca(self, job: RunningJob) -> None:
        cluster = _require_cluster(await self._nodes.topology())
        authority = create_authority(cluster.cluster, clock=self._clock)
        await job.control(
            StageAuthority(
                name=authority_name(authority.certificate),
                certificate=authority.certificate,
                sealed_key=encrypt_authority_key(self._ring, authority),
            )
        )

    async def _wait_for_operators(self, job: RunningJob, old: str) -> None:
        minutes = int(json.loads(job.plan.details)["minutes"])
        while (row := _find_staged_ca(await self._nodes.topology())) is not None:
            left = stamp_ms(row.since) / 1000 + minutes * 60 - self._clock.unix_ms() / 1000
            if left <= 0:
                return
            await job.report(
                blocker=f"operators, who have {format_duration(left)} to run any dwctl command; {old} is still active"
            )
            await job.wait(min(left, LOOK_SECONDS))

    async def _activate_new_ca(self, job: RunningJob, name: str, old: str) -> None:
        while unaware := await self._tell_regions():
            await job.report(blocker=f"regions that do not trust the new CA yet: {join_first_few(unaware)}")
            await job.wait(LOOK_SECONDS)
        nodes = await self._nodes.wait_for(
            job, lambda held: name in held.trusted, "nodes that do not trust the new CA yet"
        )
        await _propose(job, SwitchAuthority(name=name, old=old, nodes=nodes))


class DropAuthorityKind(JobKind):
    """The job that stops trusting a former CA. Its argument `authority` is the CA's name."""

    name = "authority.drop"

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes

    async def plan(
        self,
        arguments: Mapping[str, str],
        *,
        force: bool,  # noqa: ARG002 - what is refused would lock nodes out
    ) -> JobPlan:
        name = _parse_authority(arguments)
        topology = await self._nodes.topology()
        if name == authority_name(_require_cluster(topology).authority_certificate):
            raise SafetyRefused(
                "authority.signs",
                f"CA {name} is active and signs all certificates",
                hint="run `dwctl cluster authority rotate` first",
            )
        row = next((row for row in topology.authority_rows if row.name == name), None)
        if row is None:
            raise NotFound(
                "authority.unknown",
                f"CA {name[:64]} not found",
                hint="run `dwctl cluster authority show` to list the CAs",
            )
        if row.state is AuthorityState.NEW:
            raise SafetyRefused(
                "authority.rotating",
                f"a rotation to CA {name} is in progress",
                hint="cancel the rotation job; see `dwctl job list`",
            )
        _, missing = await self._nodes.find_failing_nodes(lambda held: held.issuer != name)
        if missing:
            raise SafetyRefused(
                "authority.in_use",
                f"these nodes are unreachable or still use a certificate from this CA: {join_first_few(missing)}",
                hint="bring them back or remove them first; otherwise they would be locked out",
            )
        return JobPlan(
            steps=("see that no node needs it", "drop it"),
            lines=(
                f"CA {name} will no longer be trusted",
                "all its certificates, including operator certificates, will be rejected",
            ),
            warnings=("operators with a certificate from this CA need a new one first; see dwctl operator list",),
            total=1,
            unit="authorities",
            details=json.dumps({"authority": name}).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        name = str(json.loads(job.plan.details)["authority"])
        nodes = await self._nodes.wait_for(
            job, lambda held: held.issuer != name, "nodes that are unreachable or still use the CA"
        )
        if job.step == 1:
            await _propose(job, DropAuthority(name=name, nodes=nodes))

    async def verify(self, job: RunningJob) -> None:
        name = str(json.loads(job.plan.details)["authority"])
        await self._nodes.wait_for(job, lambda held: name not in held.trusted, "nodes that still trust the CA")
        job.conclude(f"no node trusts CA {name} any more")


async def _propose(job: RunningJob, command: SwitchAuthority | DropAuthority) -> None:
    """Proposes the command. Raises Unavailable if a node has joined meanwhile, so that the step is retried."""
    try:
        await job.control(command)
    except Conflict as error:
        if error.code != "meta.authority_changed":
            raise
        raise Unavailable("authority.changing", error.message) from error


def _require_cluster(topology: Topology) -> ClusterRow:
    if topology.cluster is None:
        raise Unavailable(
            "cluster.not_initialised", "this node has not loaded the cluster state yet", hint="retry in a few seconds"
        )
    return topology.cluster


def _find_staged_ca(topology: Topology) -> AuthorityRow | None:
    return next((row for row in topology.authority_rows if row.state is AuthorityState.NEW), None)


def _require_ca(name: str | None) -> str:
    if name is None:
        raise Conflict("authority.gone", "the new CA was dropped during the rotation", hint="start the rotation again")
    return name


def _parse_minutes(arguments: Mapping[str, str]) -> int:
    unknown = set(arguments) - {"operators_minutes"}
    text = arguments.get("operators_minutes", str(OPERATORS_MINUTES))
    if unknown or not (text.isascii() and text.isdigit()) or int(text) > OPERATORS_MINUTES_MAX:
        raise InvalidArgument(
            "job.bad_argument", f"the only valid argument is operators_minutes, a number up to {OPERATORS_MINUTES_MAX}"
        )
    return int(text)


def _parse_authority(arguments: Mapping[str, str]) -> str:
    if set(arguments) != {"authority"}:
        raise InvalidArgument("job.bad_argument", "expected exactly one argument: authority=NAME")
    return arguments["authority"].strip().lower()
