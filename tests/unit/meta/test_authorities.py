"""The authorities beside the one that signs: staged, switched to, dropped; and the version that brings their table."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from dwd.base.errors import Busy, Conflict, DwError, InvalidArgument, NotFound
from dwd.base.ids import CONTROL_GROUP, ClusterId, NodeId
from dwd.meta.core.control.authorities import BESIDE_MAX
from dwd.meta.core.control.commands import (
    AddNode,
    DropAuthority,
    InitialiseCluster,
    RotateKeyring,
    StageAuthority,
    SwitchAuthority,
)
from dwd.meta.core.control.presplit import initial_shards
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.core.control.rows import AuthorityState, Domain, NodeAddresses, SealedRing
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import NEWEST
from dwd.net.keys.boxes import HEADER, NONCE_BYTES, SALT_BYTES, TAG_BYTES
from tests.support.fakes.meta_group import Group

NODES = (NodeId(1), NodeId(2))
FIRST, SECOND, THIRD = "a" * 16, "b" * 16, "c" * 16


def box(version: int) -> bytes:
    return HEADER.pack(1, version, bytes(SALT_BYTES)) + bytes(NONCE_BYTES + TAG_BYTES + 5)


@pytest.fixture
def group(tmp_path: Path) -> Iterator[Group]:
    made = Group(tmp_path / "g", CONTROL_GROUP)
    made.send(
        InitialiseCluster(
            cluster=ClusterId("ab" * 16),
            name="c",
            authority_certificate=b"first",
            sealed_authority_key=box(1),
            keyring_version=1,
            shards=initial_shards(1),
        )
    )
    for node in NODES:
        made.send(added(node))
    yield made
    made.close()


def added(node: NodeId) -> AddNode:
    return AddNode(
        node=node,
        name=f"n{node}",
        addresses=NodeAddresses(grpc=f"h{node}:1", s3="", admin=""),
        domain=Domain(),
        sealing_key=b"k",
        sealed_keyring=b"r",
        keyring_version=1,
    )


@pytest.fixture
def raised(group: Group) -> Group:
    for version in range(2, NEWEST + 1):
        group.send(SetVersion(version=version))
    return group


def topology(group: Group) -> Topology:
    return group.ask(GetTopology())


def staged(name: str = SECOND, version: int = 1) -> StageAuthority:
    return StageAuthority(name=name, certificate=name.encode(), sealed_key=box(version))


def code(group: Group, command: object) -> str:
    found = group.outcome(command)  # type: ignore[arg-type]
    return found.code if isinstance(found, DwError) else ""


def test_an_old_group_knows_one_authority_and_refuses_another(group: Group) -> None:
    assert topology(group).authorities() == (b"first",)
    assert code(group, staged()) == "meta.version_needed"
    for version in range(2, NEWEST + 1):
        group.send(SetVersion(version=version))
    assert topology(group).authorities() == (b"first",)
    assert code(group, staged()) == ""


def test_the_new_one_is_trusted_then_signs_and_the_old_one_goes(raised: Group) -> None:
    raised.send(staged())
    assert topology(raised).authorities() == (b"first", SECOND.encode())
    raised.send(SwitchAuthority(name=SECOND, old=FIRST, nodes=NODES))
    found = topology(raised)
    assert found.authorities() == (SECOND.encode(), b"first")
    assert found.cluster is not None
    assert found.cluster.sealed_authority_key == box(1)
    (old,) = found.authority_rows
    assert (old.name, old.state, old.sealed_key) == (FIRST, AuthorityState.OLD, b"")
    raised.send(DropAuthority(name=FIRST, nodes=NODES))
    assert topology(raised).authorities() == (SECOND.encode(),)


def test_every_command_may_be_repeated(raised: Group) -> None:
    for command in (
        staged(),
        SwitchAuthority(name=SECOND, old=FIRST, nodes=NODES),
        DropAuthority(name=FIRST, nodes=NODES),
    ):
        assert not raised.send(command).existed
        before = topology(raised)
        if not isinstance(command, SwitchAuthority) or FIRST in {row.name for row in before.authority_rows}:
            assert raised.send(command).existed
        assert topology(raised) == before


def test_no_node_is_left_behind(raised: Group) -> None:
    """One that joined while the job looked at the others may trust the new authority, or not."""
    raised.send(staged())
    raised.send(added(NodeId(3)))
    assert code(raised, SwitchAuthority(name=SECOND, old=FIRST, nodes=NODES)) == "meta.authority_changed"
    raised.send(SwitchAuthority(name=SECOND, old=FIRST, nodes=(*NODES, NodeId(3), NodeId(9))))
    assert code(raised, DropAuthority(name=FIRST, nodes=NODES)) == "meta.authority_changed"
    assert topology(raised).authorities() == (SECOND.encode(), b"first")


@pytest.mark.parametrize(
    ("command", "kind"),
    [
        (staged("no name"), InvalidArgument),
        (staged(THIRD), Conflict),
        (SwitchAuthority(name=THIRD, old=FIRST, nodes=NODES), NotFound),
        (RotateKeyring(version=2, rings=tuple(SealedRing(node=n, box=b"r") for n in NODES)), Conflict),
    ],
)
def test_what_does_not_fit_is_refused_while_one_is_staged(raised: Group, command: object, kind: type[DwError]) -> None:
    raised.send(staged())
    before = topology(raised)
    assert type(raised.outcome(command)) is kind  # type: ignore[arg-type]
    assert topology(raised) == before


def test_a_key_sealed_with_old_keys_is_refused(raised: Group) -> None:
    assert isinstance(raised.outcome(staged(version=2)), Busy)
    raised.send(RotateKeyring(version=2, rings=tuple(SealedRing(node=n, box=b"r") for n in NODES)))
    assert isinstance(raised.outcome(staged()), Busy)
    raised.send(staged(version=2))


def test_authorities_are_bounded(raised: Group) -> None:
    signing = FIRST
    for number in range(BESIDE_MAX):
        name = f"{number:016x}"
        raised.send(staged(name))
        raised.send(SwitchAuthority(name=name, old=signing, nodes=NODES))
        signing = name
    assert isinstance(raised.outcome(staged(SECOND)), Busy)
