"""Another authority takes over once, whatever happens to the node that sees to it, and no node is locked out."""

from collections.abc import Callable, Sequence
from typing import Any
from weakref import WeakKeyDictionary

import pytest

from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound, SafetyRefused, Unavailable
from dwd.base.ids import CONTROL_GROUP, ClusterId, NodeId
from dwd.cluster.decommission.rpc.certificates import Held
from dwd.meta.core.control import read
from dwd.meta.core.control.commands import (
    DropAuthority,
    InitialiseCluster,
    StageAuthority,
    SwitchAuthority,
)
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.presplit import initial_shards
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import NEWEST
from dwd.meta.jobs.kinds import JobKind, JobPlan
from dwd.net.keys.keyring import Keyring
from dwd.net.pki.authority import create_authority, decrypt_authority, encrypt_authority_key
from dwd.net.pki.trust import authority_name
from dwd.node.identity.authority_job import DropAuthorityKind, Nodes, RotateAuthorityKind
from dwd.runtime.clock import SystemClock
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.solo_job import SoloJob
from tests.support.fakes.virtual_time import run_mortally
from tests.support.jobs.harness import Scenario, survive

CLUSTER = ClusterId("ab" * 16)
ADMIN = NodeId(0)
FIRST = create_authority(CLUSTER, clock=SystemClock())
OTHER = create_authority(CLUSTER, clock=SystemClock())
OLD, NEW = authority_name(FIRST.certificate), authority_name(OTHER.certificate)
RING = Keyring({1: bytes(range(32))}, active=1)
_held: WeakKeyDictionary[JobCluster, dict[NodeId, Held]] = WeakKeyDictionary()


def topology_of(cluster: JobCluster) -> Topology:
    return read.topology(cluster.machines[CONTROL_GROUP].tx)


def follows(topology: Topology) -> Held:
    """What a node that reads control has made of it."""
    signing, *others = (authority_name(one) for one in topology.authorities())
    return Held(issuer=signing, trusted=frozenset((signing, *others)))


async def no_regions() -> tuple[str, ...]:
    return ()


class Asked:
    """Control, and nodes that hold what the topology says since they looked last: always a look behind."""

    def __init__(self, cluster: JobCluster) -> None:
        self._cluster = cluster

    async def read(self, query: Any, *, deadline: float) -> Any:
        return read.run_query(self._cluster.machines[CONTROL_GROUP].tx, query)

    async def held(self, node: NodeId) -> Held:
        held = _held.setdefault(self._cluster, {})
        topology = topology_of(self._cluster)
        found = held.get(node, Held(issuer=OLD, trusted=frozenset({OLD})))
        held[node] = follows(topology)
        if authority_name(topology.authorities()[0]) not in found.trusted:
            raise AssertionError("a node was locked out: it does not trust who signs")
        return found


def kinds(node: JobNode) -> Sequence[JobKind]:
    asked = Asked(node.cluster)
    nodes = Nodes(asked, asked, node.clock)
    return (RotateAuthorityKind(nodes, RING, node.clock, no_regions), DropAuthorityKind(nodes))


def prepare(cluster: JobCluster) -> None:
    cluster.apply(
        ADMIN,
        CONTROL_GROUP,
        InitialiseCluster(
            cluster=CLUSTER,
            name="c",
            authority_certificate=FIRST.certificate,
            sealed_authority_key=encrypt_authority_key(RING, FIRST),
            keyring_version=1,
            shards=initial_shards(1),
        ),
        None,
    )
    for version in range(2, NEWEST + 1):
        cluster.apply(ADMIN, CONTROL_GROUP, SetVersion(version=version), None)
    cluster.machines[CONTROL_GROUP].tx.run("UPDATE nodes SET version_newest = ?", (NEWEST,))


def prepare_drop(cluster: JobCluster) -> None:
    prepare(cluster)
    nodes = tuple(row.node for row in topology_of(cluster).nodes)
    sealed = encrypt_authority_key(RING, OTHER)
    for command in (
        StageAuthority(name=NEW, certificate=OTHER.certificate, sealed_key=sealed),
        SwitchAuthority(name=NEW, old=OLD, nodes=nodes),
    ):
        cluster.apply(ADMIN, CONTROL_GROUP, command, None)
    _held[cluster] = dict.fromkeys(nodes, follows(topology_of(cluster)))


def check_rotated(cluster: JobCluster, row: JobRow) -> None:
    topology = topology_of(cluster)
    signing, *others = (authority_name(one) for one in topology.authorities())
    assert signing != OLD
    assert others == [OLD]
    assert topology.cluster is not None
    opened = decrypt_authority(
        RING,
        CLUSTER,
        certificate=topology.cluster.authority_certificate,
        sealed_key=topology.cluster.sealed_authority_key,
    )
    assert b"PRIVATE KEY" in opened.key
    assert {held.issuer for held in _held[cluster].values()} == {signing}
    assert "PRIVATE" not in repr(row)


@pytest.mark.sampled
@pytest.mark.slow
def test_an_authority_takes_over_once_when_the_runner_dies_or_sleeps_at_any_moment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(
        "dwd.node.identity.authority_job.LOOK_SECONDS", 20.0
    )  # each look of the countdown costs four runs
    arguments = {"operators_minutes": "1"}
    scenario = Scenario(kinds=kinds, kind="authority.rotate", arguments=arguments, prepare=prepare, check=check_rotated)
    assert survive(scenario) > 20


def check_dropped(cluster: JobCluster, _row: JobRow) -> None:
    assert [authority_name(one) for one in topology_of(cluster).authorities()] == [NEW]


@pytest.mark.sampled
def test_an_authority_is_dropped_once_when_the_runner_dies_or_sleeps_at_any_moment() -> None:
    scenario = Scenario(
        kinds=kinds, kind="authority.drop", arguments={"authority": OLD}, prepare=prepare_drop, check=check_dropped
    )
    assert survive(scenario) > 10


def standing(prepared: Callable[[JobCluster], None]) -> Topology:
    found: list[Topology] = []

    async def go() -> None:
        cluster = JobCluster(kinds)
        prepared(cluster)
        found.append(topology_of(cluster))

    run_mortally(go())
    return found[0]


def prepare_staged(cluster: JobCluster) -> None:
    prepare(cluster)
    sealed = encrypt_authority_key(RING, OTHER)
    command = StageAuthority(name=NEW, certificate=OTHER.certificate, sealed_key=sealed)
    cluster.apply(ADMIN, CONTROL_GROUP, command, None)


BEFORE, STAGED, DROPPING = standing(prepare), standing(prepare_staged), standing(prepare_drop)


class Still:
    """A control that stands as it is, and nodes of which some do not answer or hold another."""

    def __init__(self, topology: Topology, held: dict[NodeId, Held | None]) -> None:
        self.topology, self._held = topology, held

    async def read(self, query: Any, *, deadline: float) -> Any:
        return self.topology

    async def held(self, node: NodeId) -> Held:
        found = self._held[node]
        if found is None:
            raise Unavailable("rpc.unreachable", "no response")
        return found


@pytest.mark.parametrize("third", [None, Held(issuer=OLD, trusted=frozenset({OLD, NEW}))])
async def test_dropping_is_refused_when_a_node_needs_it_or_does_not_answer(third: Held | None) -> None:
    topology = DROPPING
    good = follows(topology)
    held: dict[NodeId, Held | None] = {row.node: good for row in topology.nodes}
    held[topology.nodes[-1].node] = third
    still = Still(topology, held)
    kind = DropAuthorityKind(Nodes(still, still, ManualClock()))
    for force in (False, True):
        with pytest.raises(SafetyRefused) as caught:
            await kind.plan({"authority": OLD}, force=force)
        assert topology.nodes[-1].name in caught.value.message


@pytest.mark.parametrize(
    ("arguments", "kind"),
    [({"authority": NEW}, SafetyRefused), ({"authority": "f" * 16}, NotFound), ({}, InvalidArgument)],
)
async def test_only_an_old_authority_is_dropped(arguments: dict[str, str], kind: type[DwError]) -> None:
    topology = DROPPING
    still = Still(topology, {row.node: follows(topology) for row in topology.nodes})
    with pytest.raises(kind):
        await DropAuthorityKind(Nodes(still, still, ManualClock())).plan(arguments, force=True)


async def test_nothing_is_planned_while_another_is_put_in_place() -> None:
    still = Still(STAGED, {row.node: follows(STAGED) for row in STAGED.nodes})
    kind = RotateAuthorityKind(Nodes(still, still, ManualClock()), RING, ManualClock(), no_regions)
    with pytest.raises(Conflict):
        await kind.plan({}, force=False)
    for wrong in ({"operators_minutes": "x"}, {"operators_minutes": "9999999"}, {"other": "1"}):
        with pytest.raises(InvalidArgument):
            await kind.plan(wrong, force=False)


async def test_a_cancelled_rotation_leaves_no_new_authority() -> None:
    still = Still(BEFORE, {row.node: follows(BEFORE) for row in BEFORE.nodes})
    kind = RotateAuthorityKind(Nodes(still, still, ManualClock()), RING, ManualClock(), no_regions)
    job = SoloJob(await kind.plan({}, force=False), {})
    still.topology = STAGED
    await kind.cancelled(job)
    assert job.proposed == [DropAuthority(name=NEW, nodes=tuple(row.node for row in STAGED.nodes))]


async def test_nodes_that_are_away_are_named_in_the_plan() -> None:
    still = Still(BEFORE, {row.node: None for row in BEFORE.nodes})
    plan = await RotateAuthorityKind(Nodes(still, still, ManualClock()), RING, ManualClock(), no_regions).plan(
        {}, force=False
    )
    assert BEFORE.nodes[0].name in plan.warnings[0]


async def test_nobody_signs_before_a_node_that_joined_late_trusts_it() -> None:
    held: dict[NodeId, Held | None] = {row.node: follows(STAGED) for row in STAGED.nodes}
    late = STAGED.nodes[-1].node
    held[late] = Held(issuer=OLD, trusted=frozenset({OLD}))
    still = Still(BEFORE, held)
    kind = RotateAuthorityKind(Nodes(still, still, ManualClock()), RING, ManualClock(), no_regions)
    job = Patient(await kind.plan({}, force=False), {}, lambda: held.update({late: follows(STAGED)}))
    still.topology, job.step = STAGED, 3
    await kind.run(job)
    assert STAGED.nodes[-1].name in job.blockers[0]
    assert job.proposed == [SwitchAuthority(name=NEW, old=OLD, nodes=tuple(row.node for row in STAGED.nodes))]


class Patient(SoloJob):
    """While it waits something happens."""

    def __init__(self, plan: JobPlan, arguments: dict[str, str], happens: Callable[[], None]) -> None:
        super().__init__(plan, arguments)
        self._happens = happens

    async def wait(self, seconds: float) -> None:
        assert self.proposed == []
        self._happens()
