"""`dwd recover-identity` on one node: what it makes, and everything it refuses."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace

import pytest

from dwd.base.errors import Conflict, Corrupt, DwError, NotFound, PermissionDenied, SafetyRefused, Unauthenticated
from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.meta.core.control.commands import AddNode, InitialiseCluster, RemoveNode, SetNodeStanding, SetSetting
from dwd.meta.core.control.presplit import initial_shards
from dwd.meta.core.control.rows import Domain, NodeAddresses, NodeStanding
from dwd.net.keys.keyring import Keyring, encrypt_keyring, new_keyring
from dwd.net.keys.node_encryption import new_key_pair
from dwd.net.pki import identity as identities
from dwd.net.pki.authority import Authority, create_authority, encrypt_authority_key
from dwd.net.pki.credentials import Credential, generate_key_and_csr
from dwd.net.pki.identity import Identity
from dwd.net.pki.peers import load_certificate
from dwd.net.pki.trust import authority_name
from dwd.node.config.settings import Settings
from dwd.node.data_dir.ownership import become_owner
from dwd.node.data_dir.paths import lock_data_dir
from dwd.node.identity import recover_identity as module
from dwd.node.identity.recover_identity import RecoveredIdentity, recover_identity
from dwd.node.identity.recoveries import (
    KEPT_MAX,
    Recovery,
    audit_identity_recovery,
    find_recovered_validity_start,
    read_recoveries,
    record_recovery,
)
from dwd.runtime.config.paths import Paths
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import write_private
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.meta_group import CLUSTER, Group

DAY = 86_400
START_MS = 1_900_000_000_000
"""In 2030: before 2025 no clock is believed."""
FILES = OsFiles()
OWN, OTHER = NodeId(1), NodeId(2)


@dataclass
class Machine:
    """A node whose daemon is stopped."""

    settings: Settings
    paths: Paths
    clock: ManualClock
    identity: Identity
    authority: Authority
    control: Group

    def recover(self, *, clock_is_right: bool = False) -> RecoveredIdentity:
        return recover_identity(self.settings, clock=self.clock, files=FILES, clock_is_right=clock_is_right)

    def refused(self, kind: type[DwError], code: str, **how: bool) -> DwError:
        before = (self.paths.identity / "node.pem").read_bytes()
        with pytest.raises(kind) as caught:
            self.recover(**how)
        assert caught.value.code == code
        assert (self.paths.identity / "node.pem").read_bytes() == before
        assert not self.paths.identity_recovery_file.exists()
        assert "PRIVATE" not in str(caught.value)
        return caught.value


@pytest.fixture
def machine(settings: Settings, paths: Paths) -> Iterator[Machine]:
    clock = ManualClock()
    clock.set_unix_ms(START_MS)
    authority, ring, request = create_authority(CLUSTER, clock=clock), new_keyring(), generate_key_and_csr()
    certificate = authority.sign_node(request.request, OWN, clock=clock)
    credential = Credential(
        cluster_id=CLUSTER, authority=authority.certificate, certificate=certificate, key=request.key
    )
    identity = Identity(node_id=OWN, node_name="n1", credential=credential, sealing=new_key_pair())
    identities.create(paths.identity, identity)
    write_private(paths.keyring, encrypt_keyring(ring, identity.sealing.public))
    lock_data_dir(FILES, paths, cluster=CLUSTER, node=OWN).release()
    control = Group(paths.groups / "group-0000000000000000", CONTROL_GROUP)
    control.now_ms = START_MS
    found(control, authority, ring, identity)
    yield Machine(settings=settings, paths=paths, clock=clock, identity=identity, authority=authority, control=control)
    control.close()


def found(control: Group, authority: Authority, ring: Keyring, identity: Identity) -> None:
    control.send(
        InitialiseCluster(
            cluster=CLUSTER,
            name="c",
            authority_certificate=authority.certificate,
            sealed_authority_key=encrypt_authority_key(ring, authority),
            keyring_version=1,
            shards=initial_shards(1),
        )
    )
    for node in (OWN, OTHER):
        control.send(
            AddNode(
                node=node,
                name=f"n{node}",
                addresses=NodeAddresses(grpc=f"127.0.0.{node}:1", s3="", admin=""),
                domain=Domain(),
                sealing_key=identity.sealing.public,
                sealed_keyring=encrypt_keyring(ring, identity.sealing.public),
                keyring_version=1,
            )
        )


def test_a_certificate_for_a_day_is_made_and_recorded_when_it_had_run_out(machine: Machine) -> None:
    machine.clock.advance(200 * DAY)
    with pytest.raises(Unauthenticated) as caught:
        identities.load(machine.paths.identity, clock=machine.clock)
    assert "dwd recover-identity" in caught.value.hint
    done = machine.recover()
    loaded = identities.load(machine.paths.identity, clock=machine.clock)
    assert loaded == done.identity
    before, after = (load_certificate(i.credential.certificate) for i in (machine.identity, loaded))
    assert after.public_key() != before.public_key()
    assert after.not_valid_before_utc == before.not_valid_before_utc
    life = identities.get_node_validity_period(loaded)
    assert life.seconds_left(machine.clock.unix_ms()) == pytest.approx(DAY, abs=1)
    (told,) = read_recoveries(FILES, machine.paths)
    assert told == done.recovery
    assert told.authority == authority_name(machine.authority.certificate)
    assert told.expired_unix_ms == int(before.not_valid_after_utc.timestamp() * 1000)
    assert "PRIVATE" not in machine.paths.identity_recovery_file.read_text()
    assert any("2030-03" in line for line in done.checked)
    assert find_recovered_validity_start(FILES, machine.paths, loaded.credential) == before.not_valid_before_utc
    assert find_recovered_validity_start(FILES, machine.paths, machine.identity.credential) is None


def test_audit_trail_is_told_of_a_recovered_certificate_and_of_no_other(machine: Machine) -> None:
    machine.clock.advance(200 * DAY)
    done, trail = machine.recover(), MemoryAuditLog(machine.clock)
    for identity in (machine.identity, done.identity):
        audit_identity_recovery(FILES, machine.paths, identity.credential, trail)
    (act,) = trail.acts
    assert (act.action, act.certificate) == ("node:RecoverIdentity", done.recovery.serial)


def test_it_is_done_again_when_the_day_passed_before_the_quorum_was_there(machine: Machine) -> None:
    machine.clock.advance(200 * DAY)
    machine.recover()
    machine.clock.advance(2 * DAY)
    machine.recover()
    assert len(read_recoveries(FILES, machine.paths)) == 2
    identities.load(machine.paths.identity, clock=machine.clock)


def test_the_ring_in_control_opens_the_authority_when_the_file_is_gone_or_of_before(machine: Machine) -> None:
    machine.clock.advance(200 * DAY)
    write_private(machine.paths.keyring, encrypt_keyring(new_keyring(), machine.identity.sealing.public))
    machine.recover()
    machine.paths.keyring.unlink()
    machine.clock.advance(2 * DAY)
    machine.recover()


def test_nothing_is_done_while_the_certificate_is_valid(machine: Machine) -> None:
    machine.clock.advance(89 * DAY)
    assert "start the daemon" in machine.refused(Conflict, "recover.still_valid", clock_is_right=True).hint


def test_nothing_is_done_while_the_daemon_runs(machine: Machine) -> None:
    machine.clock.advance(200 * DAY)
    claim = lock_data_dir(FILES, machine.paths, cluster=CLUSTER, node=OWN)
    machine.refused(Conflict, "node.already_running")
    claim.release()
    machine.recover()


@pytest.mark.parametrize("days", [-1, -20_000])
def test_a_clock_that_is_behind_is_not_believed(machine: Machine, days: int) -> None:
    machine.clock.set_unix_ms(START_MS + days * DAY * 1000)
    machine.refused(SafetyRefused, "recover.clock", clock_is_right=True)


def test_a_clock_behind_the_last_change_is_not_believed_although_the_certificate_ran_out(machine: Machine) -> None:
    """The machine worked until lately: its certificate was renewed, and an old copy of the identity was put back."""
    machine.clock.advance(200 * DAY)
    machine.control.now_ms = START_MS + 300 * DAY * 1000
    machine.control.send(SetSetting(name="a", value="b"))
    machine.refused(SafetyRefused, "recover.clock", clock_is_right=True)


def test_a_clock_far_ahead_needs_a_word(machine: Machine) -> None:
    machine.clock.advance(3 * 365 * DAY)
    refusal = machine.refused(SafetyRefused, "recover.clock")
    assert "--clock-is-right" in refusal.hint
    assert "2033-03" in refusal.message
    assert machine.recover(clock_is_right=True).recovery.clock_trusted


async def test_single_node_starts_only_once_its_clock_is_confirmed(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "is_clock_synchronized", lambda: False)
    monkeypatch.setattr(module, "SYNCHRONIZE_SECONDS", 0)
    machine.clock.advance(200 * DAY)
    with pytest.raises(Unauthenticated, match="not synchronized") as caught:
        await module.recover_if_expired(machine.settings, clock=machine.clock, files=FILES)
    assert "NTP" in caught.value.hint
    assert not machine.paths.identity_recovery_file.exists()
    machine.recover(clock_is_right=True)
    await module.recover_if_expired(machine.settings, clock=machine.clock, files=FILES)


@pytest.mark.parametrize(("real_days", "recoveries"), [(200, 1), (1, 0)])
async def test_single_node_waits_for_the_time_service(
    machine: Machine, monkeypatch: pytest.MonkeyPatch, real_days: int, recoveries: int
) -> None:
    def synchronize_afterwards() -> bool:
        machine.clock.set_unix_ms(START_MS + real_days * DAY * 1000)
        monkeypatch.setattr(module, "is_clock_synchronized", lambda: True)
        return False

    monkeypatch.setattr(module, "is_clock_synchronized", synchronize_afterwards)
    machine.clock.advance(200 * DAY)
    await module.recover_if_expired(machine.settings, clock=machine.clock, files=FILES)
    assert len(read_recoveries(FILES, machine.paths)) == recoveries


async def test_node_with_peers_needs_no_time_service(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    stopped = replace(module.read_offline_control(machine.paths, FILES, CLUSTER), voters=3)
    monkeypatch.setattr(module, "read_offline_control", lambda *_: stopped)
    monkeypatch.setattr(module, "is_clock_synchronized", lambda: False)
    machine.clock.advance(200 * DAY)
    await module.recover_if_expired(machine.settings, clock=machine.clock, files=FILES)
    assert read_recoveries(FILES, machine.paths)


def test_a_clock_past_all_reason_needs_no_word(machine: Machine) -> None:
    machine.clock.advance(80 * 365 * DAY)
    machine.refused(SafetyRefused, "recover.clock", clock_is_right=True)


def test_a_node_that_was_removed_stays_out(machine: Machine) -> None:
    machine.clock.advance(200 * DAY)
    for standing in (NodeStanding.DRAINING, NodeStanding.DRAINED):
        machine.control.send(SetNodeStanding(node=OWN, standing=standing))
    machine.control.send(RemoveNode(node=OWN))
    machine.refused(SafetyRefused, "node.removed")


def test_a_node_without_its_data_cannot_help_itself(machine: Machine) -> None:
    machine.clock.advance(200 * DAY)
    (machine.paths.groups / "group-0000000000000000" / "CURRENT").unlink()
    machine.refused(NotFound, "recover.no_control")
    machine.paths.data_marker.unlink()
    machine.refused(NotFound, "recover.no_data")


def test_a_copy_of_control_that_is_not_to_be_trusted_is_not_used(machine: Machine) -> None:
    machine.clock.advance(200 * DAY)
    (machine.paths.groups / "group-0000000000000000" / "gen-00000001" / "QUARANTINE").write_text("rot")
    machine.refused(Corrupt, "recover.quarantined")


def test_only_the_owner_and_root_may(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    owner = machine.paths.identity.stat()
    monkeypatch.setattr(module.os, "geteuid", lambda: owner.st_uid)
    become_owner(machine.paths.identity)
    monkeypatch.setattr(module.os, "geteuid", lambda: owner.st_uid + 1)
    with pytest.raises(PermissionDenied):
        become_owner(machine.paths.identity)


def test_the_record_is_bounded_and_a_damaged_one_is_none(machine: Machine) -> None:
    one = Recovery(
        unix_ms=1, user="ann", expired_unix_ms=0, until_unix_ms=2, authority="a", serial="1", clock_trusted=False
    )
    for _ in range(KEPT_MAX + 3):
        record_recovery(FILES, machine.paths, one)
    assert len(read_recoveries(FILES, machine.paths)) == KEPT_MAX
    assert machine.paths.identity_recovery_file.stat().st_mode & 0o077 == 0
    for damaged in (b"", b"{}", b"[1]", b'[{"user": "x"}]', json.dumps({"a": 1}).encode()):
        machine.paths.identity_recovery_file.write_bytes(damaged)
        assert read_recoveries(FILES, machine.paths) == ()
