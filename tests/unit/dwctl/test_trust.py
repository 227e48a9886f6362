"""The operator's side takes over whom to trust, and loses nobody it still needs."""

import json
from pathlib import Path

import pytest

from dwctl.context import ClusterContext, read_cluster
from dwctl.trust import is_certificate_issued_by, merge, replace_trusted_cas, update_trusted_cas
from dwd.base.errors import InvalidArgument
from dwd.base.ids import ClusterId
from dwd.net.pki.authority import create_authority
from dwd.net.pki.trust import authority_name
from tests.support.fakes.manual_clock import ManualClock

CLOCK = ManualClock()


def made() -> bytes:
    CLOCK.advance(60)
    return create_authority(ClusterId("ab" * 16), clock=CLOCK).certificate


FIRST, SECOND, THIRD = made(), made(), made()


@pytest.fixture
def context(tmp_path: Path) -> ClusterContext:
    operator = {"authority": "authority.pem", "certificate": "operator.pem", "key": "operator.key"}
    (tmp_path / "cluster.json").write_text(json.dumps({"operator": operator, "nodes": []}))
    (tmp_path / "authority.pem").write_bytes(FIRST)
    return read_cluster(tmp_path / "cluster.json")


def test_a_new_authority_is_trusted_and_a_dropped_one_is_not(context: ClusterContext) -> None:
    assert not update_trusted_cas(context, FIRST)
    assert update_trusted_cas(context, FIRST + SECOND)
    assert context.authority.read_bytes() == FIRST + SECOND
    assert update_trusted_cas(context, SECOND)
    assert context.authority.read_bytes() == SECOND
    assert context.authority.stat().st_mode & 0o077 == 0


def test_a_node_with_an_old_copy_takes_no_newer_authority_away() -> None:
    assert merge(SECOND, FIRST) == FIRST + SECOND
    assert merge(FIRST + SECOND + THIRD, SECOND) == SECOND + THIRD


def test_the_authority_of_the_own_certificate_is_known(context: ClusterContext) -> None:
    signing = create_authority(ClusterId("ab" * 16), clock=CLOCK)
    context.certificate.write_bytes(signing.issue_operator("ann", clock=CLOCK).certificate)
    context.authority.write_bytes(FIRST + signing.certificate)
    assert is_certificate_issued_by(context, authority_name(signing.certificate))
    assert not is_certificate_issued_by(context, authority_name(FIRST))
    assert not is_certificate_issued_by(context, "f" * 16)


def test_a_file_of_a_node_is_trusted_instead(context: ClusterContext, tmp_path: Path) -> None:
    (tmp_path / "theirs.pem").write_bytes(SECOND + THIRD)
    assert replace_trusted_cas(context, tmp_path / "theirs.pem") == 2
    assert context.authority.read_bytes() == SECOND + THIRD
    for wrong in (b"", b"-----BEGIN CERTIFICATE-----", b"\xff"):
        (tmp_path / "theirs.pem").write_bytes(wrong)
        with pytest.raises(InvalidArgument):
            replace_trusted_cas(context, tmp_path / "theirs.pem")
    with pytest.raises(InvalidArgument):
        replace_trusted_cas(context, tmp_path / "nowhere.pem")
    assert context.authority.read_bytes() == SECOND + THIRD


@pytest.mark.parametrize("told", [b"", b"no certificate"])
def test_what_is_no_certificate_changes_nothing(context: ClusterContext, told: bytes) -> None:
    assert not update_trusted_cas(context, told)
    assert context.authority.read_bytes() == FIRST


def test_a_file_that_cannot_be_written_is_no_failure(context: ClusterContext) -> None:
    context.authority.unlink()
    assert not update_trusted_cas(context, SECOND)
