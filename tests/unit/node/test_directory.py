"""Who may call what on a node, and where it finds the others."""

import importlib
import pkgutil
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock

import pytest

from dwd import pb
from dwd.api.admin.job_access import require_job_permission
from dwd.api.plugins.access import NODE_SERVICES, PREFIX
from dwd.api.plugins.registry import JOBS, METHODS
from dwd.base.errors import NotFound, PermissionDenied, Unavailable
from dwd.base.ids import NodeId, Stamp
from dwd.blocks.rpc import wire
from dwd.meta.core.control.queries import OperatorsAnswer, Topology
from dwd.meta.core.control.rows import OperatorRow, RemovedNodeRow, Role, Standing
from dwd.net.discovery.core.hints import Hint, Hints
from dwd.net.pki.peers import Peer, PeerKind
from dwd.node.built_in import BUILT_IN
from dwd.node.data_dir.paths import load_peers, save_peers
from dwd.node.jobs import job_kinds
from dwd.node.membership.directory import Membership
from dwd.pb.addresses.v1 import addresses_pb2
from dwd.pb.admin.v1 import admin_pb2
from dwd.pb.blocks.v1 import pins_pb2, rebuilds_pb2
from dwd.pb.meta.v1 import meta_pb2
from dwd.pb.raft.v1 import raft_pb2
from dwd.regions.replication.drop_copies import DropCopiesKind
from dwd.regions.replication.rpc import delegation
from dwd.runtime.clock import SystemClock
from dwd.runtime.config.paths import Paths
from dwd.runtime.os_files import OsFiles
from tests.support.node.rows import members


def methods_of(*files: Any) -> tuple[str, ...]:
    return tuple(
        f"/{service.full_name}/{method.name}"
        for file in files
        for service in file.DESCRIPTOR.services_by_name.values()
        for method in service.methods
    )


def wire_files() -> list[Any]:
    """Every generated module."""
    walked = pkgutil.walk_packages(pb.__path__, prefix=f"{pb.__name__}.")
    return [importlib.import_module(module.name) for module in walked if module.name.endswith("_pb2")]


INNER = (
    *methods_of(raft_pb2, meta_pb2, addresses_pb2, rebuilds_pb2, pins_pb2),
    *(f"/{wire.SERVICE}/{name}" for name in ("Exchange", "Probe")),
    f"/{delegation.SERVICE}/Send",
)
LISTED = tuple(METHODS)
JOIN = f"{PREFIX}Admin/Join"


def peer(kind: PeerKind, node: int | None = None, *, key: bytes = b"") -> Peer:
    return Peer(kind=kind, name="x", node_id=None if node is None else NodeId(node), expires_unix_ms=0, key=key)


def allowed(membership: Membership, who: Peer, method: str) -> bool:
    try:
        membership.check(who, method)
    except PermissionDenied:
        return False
    return True


def operator(role: Role = Role.ADMIN, *, key: bytes = b"", standing: Standing = Standing.ENABLED) -> OperatorsAnswer:
    """Control with the one operator x."""
    row = OperatorRow(
        name="x",
        role=role,
        key=key,
        expires_unix_ms=0,
        standing=standing,
        created=Stamp(1),
        changed=Stamp(1),
        added_by="",
    )
    return OperatorsAnswer(operators=(row,), known=True)


def test_every_method_of_every_service_is_told_who_may_call_it() -> None:
    files = wire_files()
    assert admin_pb2 in files
    found = {method for method in methods_of(*files) if not method.startswith(NODE_SERVICES)}
    assert found == set(LISTED), "dwd.api.plugins.access has a row for each, and no other"


@pytest.mark.parametrize("method", LISTED)
def test_somebody_may_call_each_method_and_what_changes_is_not_for_readers(method: str) -> None:
    access = METHODS[method]
    assert access.roles or access.nodes or access.joiners
    assert not access.roles or Role.ADMIN in access.roles, "admins may do everything"
    name = method.rpartition("/")[2]
    if name == "CreateLink":
        return  # it signs its caller in to the console, with the caller's own role
    if name.startswith(("Create", "Set", "Delete", "Put", "Apply", "Drop", "Add", "Revoke", "Change", "Compact")):
        readers = {Role.AUDITOR, Role.BACKUP} if name != "SetJob" else {Role.AUDITOR}
        assert not access.roles & readers


@pytest.mark.parametrize("role", Role)
@pytest.mark.parametrize("method", [*LISTED, *INNER])
def test_each_kind_of_caller_may_call_exactly_its_methods(method: str, role: Role) -> None:
    membership = Membership(NodeId(1), {})
    membership.update(members(1, 2))
    membership.update_operators(operator(role))
    found = {kind for kind in PeerKind if allowed(membership, peer(kind, 2 if kind is PeerKind.NODE else None), method)}
    if method in INNER:
        assert found == {PeerKind.NODE}
        return
    access = METHODS[method]
    wanted = {PeerKind.NODE: access.nodes, PeerKind.OPERATOR: role in access.roles, PeerKind.JOIN: access.joiners}
    assert found == {kind for kind, may in wanted.items() if may}


@pytest.mark.parametrize(
    ("role", "may", "may_not"),
    [
        (
            Role.ADMIN,
            ("Admin/CreateUser", "Operators/AddOperator", "Keys/CreateNamedKey"),
            ("Operators/IssueOperator",),
        ),
        (
            Role.OPERATOR,
            ("Admin/CreateBucket", "Admin/GetObject", "Jobs/StartJob", "Consensus/ApplyRecovery"),
            ("Admin/CreateUser", "Admin/CreateAccessKey", "Admin/CreateJoinToken", "Operators/RevokeOperator"),
        ),
        (
            Role.BACKUP,
            ("Admin/GetObject", "Admin/ListObjects", "Jobs/StartJob"),
            ("Admin/PutObject", "Admin/DeleteObject", "Admin/SetWorker", "Layouts/ApplyLayout"),
        ),
        (
            Role.AUDITOR,
            ("Admin/ListObjects", "Admin/ListUsers", "Jobs/PlanJob", "Operators/RenewOperator"),
            ("Admin/GetObject", "Jobs/StartJob", "Jobs/SetJob", "Admin/PutObject", "Layouts/PlanLayout"),
        ),
    ],
)
def test_roles_are_what_they_are_called(role: Role, may: tuple[str, ...], may_not: tuple[str, ...]) -> None:
    membership = Membership(NodeId(1), {})
    membership.update_operators(operator(role))
    for method in may:
        membership.check(peer(PeerKind.OPERATOR), PREFIX + method)
    for method in may_not:
        with pytest.raises(PermissionDenied):
            membership.check(peer(PeerKind.OPERATOR), PREFIX + method)


def test_refusal_names_the_roles_that_may() -> None:
    membership = Membership(NodeId(1), {})
    membership.update_operators(operator(Role.AUDITOR))
    with pytest.raises(PermissionDenied, match="the role auditor is not allowed to call PutObject") as refused:
        membership.check(peer(PeerKind.OPERATOR), PREFIX + "Admin/PutObject")
    assert "admin or operator" in refused.value.hint


@pytest.mark.parametrize(
    ("known", "code"),
    [
        (OperatorsAnswer(operators=(), known=True), "operator.unknown"),
        (operator(standing=Standing.DISABLED), "operator.revoked"),
        (operator(key=b"another"), "operator.other_key"),
    ],
)
def test_operator_who_is_not_in_force_may_call_nothing(known: OperatorsAnswer, code: str) -> None:
    membership = Membership(NodeId(1), {})
    membership.update_operators(operator(key=b"mine"))
    membership.check(peer(PeerKind.OPERATOR, key=b"mine"), PREFIX + "Admin/ClusterStatus")
    assert membership.update_operators(known)
    assert not membership.update_operators(known), "nothing new"
    for method in LISTED:
        with pytest.raises(PermissionDenied) as refused:
            membership.check(peer(PeerKind.OPERATOR, key=b"mine"), method)
        assert refused.value.code == code


def test_every_operator_is_an_admin_while_control_is_of_a_version_without_operators() -> None:
    membership = Membership(NodeId(1), {})
    membership.update_operators(OperatorsAnswer(operators=(), known=False))
    assert membership.role_of(peer(PeerKind.OPERATOR)) is Role.ADMIN


def test_every_kind_of_job_is_told_whose_it_is() -> None:
    assert {kind.name for kind in built_in_job_kinds()} == {spec.name for spec in BUILT_IN.jobs}
    for kind in JOBS:
        require_job_permission(Role.ADMIN, kind)
        with pytest.raises(PermissionDenied):
            require_job_permission(Role.AUDITOR, kind)
    for kind in ("keyring.rotate", "authority.rotate", "authority.drop", "a.kind.to.come"):
        with pytest.raises(PermissionDenied):
            require_job_permission(Role.OPERATOR, kind)
    require_job_permission(Role.OPERATOR, "upgrade.roll", {"target": "1.1.0"})
    with pytest.raises(PermissionDenied, match=r"upgrade\.finalize"):
        require_job_permission(Role.OPERATOR, "upgrade.roll", {"target": "1.1.0", "auto_finalize": "0"})
    require_job_permission(Role.BACKUP, "cluster.verify")
    with pytest.raises(PermissionDenied):
        require_job_permission(Role.BACKUP, "node.drain")


def built_in_job_kinds() -> tuple[Any, ...]:
    part: Any = MagicMock()
    part.get().bytes_per_second, part.clock = 1, SystemClock()
    part.regions.leaving = DropCopiesKind(meta=part, links=part, clock=part.clock)
    return job_kinds(part)


def test_a_removed_node_is_told_so_whatever_it_asks() -> None:
    membership = Membership(NodeId(1), {})
    known = members(1)
    gone = RemovedNodeRow(node=NodeId(2), name="n2", removed=Stamp(1))
    membership.update(replace(known, removed=(gone,)))
    for method in (INNER[0], JOIN):
        with pytest.raises(PermissionDenied) as refused:
            membership.check(peer(PeerKind.NODE, 2), method)
        assert refused.value.code == "node.removed"
    with pytest.raises(PermissionDenied) as refused:
        membership.check(peer(PeerKind.NODE, 3), INNER[0])
    assert refused.value.code == "rpc.not_allowed", "nobody knows whether it joined or left"


def test_node_is_refused_when_it_is_no_member() -> None:
    membership = Membership(NodeId(1), {})
    assert allowed(membership, peer(PeerKind.NODE, 9), INNER[0]), "control must be able to come from somebody"
    membership.update(members(1, 2))
    assert not allowed(membership, peer(PeerKind.NODE, 9), INNER[0])


def test_removed_nodes_are_named_when_members_change() -> None:
    membership = Membership(NodeId(1), {NodeId(7): "h7:1"})
    assert membership.update(members(1, 2, 3)) == {7}
    assert membership.update(members(1, 3)) == {2}
    assert membership.address(NodeId(3)) == "h3:1"
    with pytest.raises(NotFound):
        membership.address(NodeId(2))


def test_newcomer_learns_addresses_until_it_has_its_own_copy_of_control() -> None:
    membership = Membership(NodeId(1), {NodeId(7): "h7:1"})
    assert membership.add_addresses({NodeId(8): "h8:1"})
    assert membership.addresses() == {7: "h7:1", 8: "h8:1"}
    assert not membership.add_addresses({NodeId(8): "h8:1"})
    membership.update(members(1, 2))
    assert not membership.add_addresses({NodeId(8): "h8:1"})
    with pytest.raises(NotFound):
        membership.address(NodeId(8))


@pytest.mark.parametrize("early", [members(2, 3), members(1, 2, cluster=False)])
def test_copy_of_control_that_does_not_know_this_node_changes_nothing(early: Topology) -> None:
    membership = Membership(NodeId(1), {NodeId(7): "h7:1"})
    assert membership.update(early) == frozenset()
    assert membership.addresses() == {7: "h7:1"}


def test_peers_survive_a_restart_and_a_damaged_file_is_none(tmp_path: Path) -> None:
    paths, files = Paths(identity=tmp_path / "i", data=tmp_path / "d"), OsFiles()
    assert load_peers(files, paths) == {}
    save_peers(files, paths, {NodeId(2): "h2:1", NodeId(1): "h1:1"})
    assert load_peers(files, paths) == {1: "h1:1", 2: "h2:1"}
    for damage in (b"", b"[]", b'{"xyz": "h"}', b"\xff"):
        paths.peers.write_bytes(damage)
        assert load_peers(files, paths) == {}


def test_operators_may_only_look_and_recover_when_the_copy_of_control_is_stale() -> None:
    membership = Membership(NodeId(1), {})
    membership.update(members(1, 2))

    def stale() -> None:
        raise Unavailable("meta.control_stale", "too old to go by")

    membership.set_freshness_check(stale)
    who = peer(PeerKind.OPERATOR)
    for method, access in METHODS.items():
        if access.roles and access.without_control:
            membership.check(who, method)
        elif access.roles:
            with pytest.raises(Unavailable):
                membership.check(who, method)
    for method in ("Admin/ClusterStatus", "Consensus/PlanRecovery", "Consensus/ApplyRecovery", "Operators/WhoAmI"):
        assert METHODS[PREFIX + method].without_control
    for method in ("Admin/DeleteAccessKey", "Admin/SetWorker", "Admin/GetObject", "Admin/DeleteBucket"):
        assert not METHODS[PREFIX + method].without_control
    membership.check(peer(PeerKind.NODE, 2), INNER[0])


def test_a_nodes_own_word_is_called_before_control_knows_it_and_kept_until_control_goes_on() -> None:
    hints = Hints(NodeId(1))
    membership = Membership(NodeId(1), {}, hints)
    membership.update(members(1, 2))
    before = membership.address(NodeId(2))
    hints.record_announcement(Hint(node=NodeId(2), address="elsewhere:7400", incarnation=3))
    assert membership.address(NodeId(2)) == "elsewhere:7400"
    assert membership.addresses()[NodeId(2)] == "elsewhere:7400"
    assert membership.get_committed_addresses()[NodeId(2)] == before
    membership.update(members(1))
    with pytest.raises(NotFound):
        membership.address(NodeId(2))


@pytest.mark.parametrize("kind", ["upgrade.roll", "upgrade.regions"])
def test_only_admins_start_an_upgrade_that_finalises_by_itself(kind: str) -> None:
    require_job_permission(Role.OPERATOR, kind, ("target",))
    require_job_permission(Role.ADMIN, kind, ("target", "auto_finalize"))
    with pytest.raises(PermissionDenied):
        require_job_permission(Role.OPERATOR, kind, ("target", "auto_finalize"))
