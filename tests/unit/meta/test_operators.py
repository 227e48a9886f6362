"""Operators in control: the upgrade that brings them, and what admits, renews and revokes them."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import (
    AlreadyExists,
    Busy,
    Conflict,
    DwError,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    SafetyRefused,
)
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control import operators
from dwd.meta.core.control.commands import AddOperator, InitialiseCluster, RenewOperator, RevokeOperator, SetSetting
from dwd.meta.core.control.operators import FOUNDER, FOUNDER_SETTING, VERSION, format_founder_setting
from dwd.meta.core.control.queries import ListOperators
from dwd.meta.core.control.rows import OperatorRow, Role, ShardRange, Standing
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import OLDEST
from tests.support.fakes.meta_group import CLUSTER, EPOCH_MS, SHARD, Group

LATER_MS = EPOCH_MS + 1_000_000


def key(letter: str) -> bytes:
    return letter.encode() * 32


def founded(path: Path, **setting: Any) -> Group:
    """Control as the first run makes it, of the version before operators; then with them."""
    group = Group(path, CONTROL_GROUP)
    group.send(
        InitialiseCluster(
            cluster=CLUSTER,
            name="lab",
            authority_certificate=b"c",
            sealed_authority_key=b"k",
            keyring_version=1,
            shards=(ShardRange(start=b"", group=SHARD),),
        )
    )
    if setting:
        group.send(SetSetting(name=FOUNDER_SETTING, value=format_founder_setting(**setting)))
    return group


def upgrade(group: Group) -> None:
    for version in range(OLDEST + 1, VERSION + 1):
        group.send(SetVersion(version=version))


@pytest.fixture
def control(tmp_path: Path) -> Iterator[Group]:
    """With the founding operator, whose key is `f`."""
    made = founded(tmp_path / "control", key=key("f"), expires_unix_ms=LATER_MS)
    upgrade(made)
    yield made
    made.close()


def add(name: str, role: Role = Role.OPERATOR, *, letter: str = "a", **changes: Any) -> AddOperator:
    facts: dict[str, Any] = {"expires_unix_ms": LATER_MS, "added_by": "operator/operator"}
    return AddOperator(name=name, role=role, key=key(letter), **{**facts, **changes})


def row(group: Group, name: str) -> OperatorRow:
    return next(found for found in group.ask(ListOperators()).operators if found.name == name)


def refused(group: Group, command: Any) -> DwError:
    before = group.ask(ListOperators())
    outcome = group.outcome(command)
    assert isinstance(outcome, DwError)
    assert group.ask(ListOperators()) == before
    return outcome


def test_control_knows_no_operators_before_their_version(tmp_path: Path) -> None:
    group = founded(tmp_path / "old")
    found = group.ask(ListOperators())
    assert (found.operators, found.known) == ((), False)
    outcome = group.outcome(add("ann"))
    assert isinstance(outcome, Conflict)
    assert outcome.code == "meta.version_needed"
    group.close()


def test_founding_operator_is_an_admin_whose_key_the_first_run_told(control: Group) -> None:
    found = control.ask(ListOperators())
    assert found.known
    (founder,) = found.operators
    assert (founder.name, founder.role, founder.key) == (FOUNDER, Role.ADMIN, key("f"))
    assert (founder.expires_unix_ms, founder.standing) == (LATER_MS, Standing.ENABLED)
    assert control.sql("SELECT count(*) FROM settings") == [(0,)]


def test_founding_operator_of_an_older_cluster_has_no_key_until_it_is_renewed(tmp_path: Path) -> None:
    group = founded(tmp_path / "older")
    upgrade(group)
    assert (row(group, FOUNDER).key, row(group, FOUNDER).expires_unix_ms) == (b"", 0)
    group.send(RenewOperator(name=FOUNDER, key=key("g"), expires_unix_ms=LATER_MS))
    assert (row(group, FOUNDER).key, row(group, FOUNDER).expires_unix_ms) == (key("g"), LATER_MS)
    assert isinstance(refused(group, RenewOperator(name=FOUNDER, key=key("h"), expires_unix_ms=1)), PermissionDenied)
    group.close()


def test_shards_are_raised_to_the_version_without_a_table(tmp_path: Path) -> None:
    group = Group(tmp_path / "shard")
    upgrade(group)
    assert group.sql("SELECT count(*) FROM sqlite_schema WHERE name = 'operators'") == [(0,)]
    group.close()


@pytest.mark.parametrize("value", ["", "xyz 5", "ff", "ff five"])
def test_setting_that_cannot_be_read_makes_a_founder_without_a_key(value: str) -> None:
    assert operators.parse_founder(value) == (b"", 0)


def test_operator_is_added_once_however_often_it_is_said(control: Group) -> None:
    assert not control.send(add("ann", Role.AUDITOR)).existed
    assert control.send(add("ann", Role.AUDITOR, expires_unix_ms=LATER_MS + 1)).existed
    found = row(control, "ann")
    assert (found.role, found.expires_unix_ms) == (Role.AUDITOR, LATER_MS + 1)
    for other in (add("ann", Role.ADMIN), add("ann", Role.AUDITOR, letter="b")):
        assert isinstance(refused(control, other), AlreadyExists)


@pytest.mark.parametrize("bad", [{"key": b"short"}, {"name": ""}, {"added_by": "x" * 2_000}])
def test_operator_is_refused_when_it_cannot_be_told(control: Group, bad: dict[str, Any]) -> None:
    command = AddOperator(
        **{"name": "ann", "role": Role.ADMIN, "key": key("a"), "expires_unix_ms": 1, "added_by": "x", **bad}
    )
    assert isinstance(refused(control, command), InvalidArgument)


def test_replacement_puts_the_former_key_out_of_force(control: Group) -> None:
    control.send(add(FOUNDER, Role.ADMIN, letter="n", replace=True))
    assert row(control, FOUNDER).key == key("n")
    assert isinstance(refused(control, RenewOperator(name=FOUNDER, key=key("f"), expires_unix_ms=1)), PermissionDenied)


def test_renewal_is_for_operators_in_force_only(control: Group) -> None:
    assert isinstance(refused(control, RenewOperator(name="nobody", key=key("a"), expires_unix_ms=1)), NotFound)
    control.send(add("ann"))
    control.send(RenewOperator(name="ann", key=key("a"), expires_unix_ms=LATER_MS + 5))
    assert row(control, "ann").expires_unix_ms == LATER_MS + 5
    control.send(RevokeOperator(name="ann"))
    error = refused(control, RenewOperator(name="ann", key=key("a"), expires_unix_ms=LATER_MS))
    assert error.code == "meta.operator_revoked"


def test_revoked_operator_comes_back_with_another_key_only(control: Group) -> None:
    control.send(add("ann"))
    assert not control.send(RevokeOperator(name="ann")).existed
    assert control.send(RevokeOperator(name="ann")).existed
    assert row(control, "ann").standing is Standing.DISABLED
    assert refused(control, add("ann")).code == "meta.operator_key_revoked"
    control.send(add("ann", letter="b"))
    assert (row(control, "ann").standing, row(control, "ann").key) == (Standing.ENABLED, key("b"))
    assert isinstance(refused(control, RevokeOperator(name="nobody")), NotFound)


def test_last_admin_stays(control: Group) -> None:
    control.send(add("ann", Role.OPERATOR))
    for command in (RevokeOperator(name=FOUNDER), add(FOUNDER, Role.AUDITOR, letter="x", replace=True)):
        assert isinstance(refused(control, command), SafetyRefused)
    control.send(add("ada", Role.ADMIN, letter="c", expires_unix_ms=EPOCH_MS - 1))
    assert isinstance(refused(control, RevokeOperator(name=FOUNDER)), SafetyRefused), "ada's certificate has run out"
    control.send(RenewOperator(name="ada", key=key("c"), expires_unix_ms=LATER_MS))
    control.send(RevokeOperator(name=FOUNDER))
    assert isinstance(refused(control, RevokeOperator(name="ada")), SafetyRefused)


def test_revoked_operators_make_room_once_their_certificates_have_run_out(
    control: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(operators, "OPERATORS_MAX", 3)
    control.send(add("ann", expires_unix_ms=EPOCH_MS - 1))
    control.send(add("bea"))
    assert isinstance(refused(control, add("cid")), Busy)
    control.send(RevokeOperator(name="bea"))
    assert isinstance(refused(control, add("cid")), Busy), "bea's certificate is still good: its row refuses it"
    control.send(RevokeOperator(name="ann"))
    control.send(add("cid"))
    assert [found.name for found in control.ask(ListOperators()).operators] == ["bea", "cid", FOUNDER]
