"""One node's part in a recovery that was cut off and is ordered again."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict
from dwd.base.ids import GroupId, NodeId, ReplicaId, Term
from dwd.raft.core.types import Configuration, Member, MemberRole, Role
from dwd.raft.quorum_loss.epochs import Epochs
from dwd.raft.quorum_loss.execution import Execution
from dwd.raft.quorum_loss.plan import Installation, RecoveryOrder, make_plan
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.manual_clock import ManualClock

GROUP = GroupId(1)
HERE, CHOSEN = NodeId(1), NodeId(4)
OLD, GONE, INSTALLED, FRESH = ReplicaId(101), ReplicaId(102), ReplicaId(900), ReplicaId(901)


def status(replica: ReplicaId, *members: ReplicaId) -> Any:
    """As far as a report looks at it."""
    seats = tuple(Member(replica=one, node=NodeId(one), role=MemberRole.VOTER) for one in members)
    return SimpleNamespace(
        group=GROUP,
        replica=replica,
        term=Term(2),
        last_term=Term(2),
        last=10,
        last_stamp=0,
        commit=8,
        role=Role.FOLLOWER,
        hibernating=False,
        failed=None,
        quarantined=None,
        witness=False,
        tail_doubt=False,
        configuration=Configuration(members=seats),
    )


class Host:
    def __init__(self) -> None:
        self.found = status(OLD, OLD, GONE, ReplicaId(103))

    def groups(self) -> tuple[GroupId, ...]:
        return (GROUP,)

    def heard_within(self, seconds: float) -> tuple[NodeId, ...]:
        return ()

    def status(self, group: GroupId) -> Any:
        return self.found


@pytest.fixture
def host() -> Host:
    return Host()


@pytest.fixture
def execution(host: Any, tmp_path: Path) -> Execution:
    return Execution(HERE, host, Epochs(OsFiles(), tmp_path / "recovery.json", ManualClock()))


def order_of(execution: Execution) -> RecoveryOrder:
    """The group goes on at another node."""
    plan = make_plan([execution.report()], [HERE, CHOSEN], [GROUP])
    chosen = replace(plan.groups[0], chosen=CHOSEN)
    return RecoveryOrder(
        epoch=1 << 32,
        plan=replace(plan, groups=(chosen,)),
        installations=(Installation(group=GROUP, node=CHOSEN, replica=INSTALLED, term=Term(3)),),
        ordered_by="operator/x",
        ordered_unix_ms=1,
    )


async def test_order_is_taken_again_when_the_group_goes_on_elsewhere_already(host: Host, execution: Execution) -> None:
    order = order_of(execution)
    await execution.prepare(order)
    host.found = status(FRESH, INSTALLED, FRESH)  # whoever carries the group on gave this node a new replica
    await execution.prepare(order)


async def test_order_is_refused_when_the_group_lives_on_without_it(host: Host, execution: Execution) -> None:
    order = order_of(execution)
    await execution.prepare(order)
    host.found = status(FRESH, FRESH, GONE, ReplicaId(103))
    with pytest.raises(Conflict, match="changed on this node"):
        await execution.prepare(order)


async def test_order_makes_this_node_the_only_voter(host: Any, execution: Execution) -> None:
    host.force_sole_voter = force = AsyncMock()
    installation = Installation(group=GROUP, node=HERE, replica=INSTALLED, term=Term(3))
    plan = make_plan([execution.report()], [HERE], [GROUP])
    await execution.prepare(replace(order_of(execution), plan=plan, installations=(installation,)))
    await execution.obey()
    assert force.await_args.kwargs["voter"].replica == INSTALLED
