"""A whole supervisor as `dwd slot run` builds it, called over mutual TLS as an upgrade calls it."""

import asyncio
import os
import signal
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path

import pytest

from dwctl.dev.layout import free_ports
from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, InvalidArgument, NotFound, PermissionDenied, SafetyRefused, Unavailable
from dwd.base.ids import NodeId
from dwd.base.installation import Fitness
from dwd.base.releases import SERIES, Release, Series
from dwd.features.upgrade.slots.examiner import REMEMBERED_SECONDS, Examiner
from dwd.features.upgrade.slots.rpc import client
from dwd.features.upgrade.slots.supervisor import Timeouts
from dwd.features.upgrade.slots.switcher import SlotSwitcher
from dwd.meta.core.control.rows import ZERO_STAMP, Domain, Liveness, NodeAddresses, NodeRow
from dwd.net.keys.node_encryption import new_key_pair
from dwd.net.pki import identity as identities
from dwd.net.pki.authority import Authority, create_authority
from dwd.net.pki.credentials import Credential, generate_key_and_csr
from dwd.net.pki.identity import Identity
from dwd.net.rpc.channels import Channels
from dwd.node.config.load import load
from dwd.node.config.settings import Settings
from dwd.node.data_dir.data_marker import write_marker
from dwd.node.data_dir.paths import paths_of, save_peers
from dwd.node.upgrade import supervision
from dwd.node.upgrade.activation import activate
from dwd.runtime.clock import SystemClock
from dwd.runtime.notify import Notifier
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.waiting import PATIENCE_SECONDS
from tests.unit.features.upgrade.slots.conftest import NEW, NEXT, OLD, Machine
from tests.unit.net.rpc.conftest import CLUSTER, Members

OWN, PEER, REMOVED = NodeId(1), NodeId(2), NodeId(3)
CLOCK = SystemClock()


def credential(authority: Authority, node: NodeId) -> Credential:
    asked = generate_key_and_csr()
    signed = authority.sign_node(asked.request, node, clock=CLOCK, lasting=timedelta(days=1))
    return Credential(cluster_id=CLUSTER, authority=authority.certificate, certificate=signed, key=asked.key)


@dataclass
class Node:
    machine: Machine
    settings: Settings
    authority: Authority
    systemd: socket.socket

    @property
    def config(self) -> Path:
        return self.machine.identity.parent / "dwd.toml"

    @property
    def row(self) -> NodeRow:
        return NodeRow(
            node=OWN,
            name="n1",
            addresses=NodeAddresses(grpc=str(self.settings.listen.grpc), s3="", admin=""),
            domain=Domain(),
            sealing_key=b"",
            sealed_keyring=b"",
            liveness=next(iter(Liveness)),
            liveness_since=ZERO_STAMP,
            joined=ZERO_STAMP,
        )

    def switcher(self, shown: Credential | None = None) -> SlotSwitcher:
        return SlotSwitcher(Channels(shown or credential(self.authority, PEER), Members()))

    async def supervise(self, initial: Release | None) -> None:
        await supervision.supervise(
            self.settings,
            self.config,
            self.machine.release_dir,
            initial=initial,
            patience=Timeouts(ready_seconds=60, probation_seconds=60, stop_seconds=60),
            notifier=Notifier("@" + self.systemd.getsockname()[1:].decode(), watchdog_seconds=600),
            clock=CLOCK,
        )

    @asynccontextmanager
    async def running(self, serving: Release = OLD) -> AsyncIterator[None]:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.supervise(OLD))
            await self.hears("READY=1", "WATCHDOG=1", f"STATUS={serving}: serves")
            yield
            os.kill(os.getpid(), signal.SIGTERM)
            await self.hears("STOPPING=1")

    async def hears(self, *lines: str) -> None:
        missing = set(lines)
        async with asyncio.timeout(PATIENCE_SECONDS):
            while missing:
                missing -= set((await asyncio.get_running_loop().sock_recv(self.systemd, 4096)).decode().splitlines())

    async def activate(self, release: Release, *, force: bool = False) -> bool:
        return await activate(
            self.settings, self.config, self.machine.release_dir, release, force=force, clock=CLOCK, report=len
        )


@pytest.fixture
async def node(machine: Machine) -> AsyncIterator[Node]:
    authority = create_authority(CLUSTER, clock=CLOCK)
    own = Identity(node_id=OWN, node_name="n1", credential=credential(authority, OWN), sealing=new_key_pair())
    identities.create(machine.identity, own)
    listen = {"grpc": f"127.0.0.1:{free_ports(1, supervised=True)[0]}"}
    settings = Settings.model_validate({"node": {"identity_dir": machine.identity}, "listen": listen})
    save_peers(OsFiles(), paths_of(settings), {PEER: "127.0.0.1:1"})
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as systemd:
        systemd.bind("")
        yield Node(machine, settings, authority, systemd)


async def test_member_looks_examines_and_switches(node: Node) -> None:
    switcher = node.switcher()
    async with node.running():
        before = await switcher.look(node.row)
        assert (before.active, before.installed, before.running, before.ready) == (OLD, (OLD, NEW), True, True)
        assert await switcher.examine(node.row, OLD) == Fitness(series=SERIES[0])
        with pytest.raises(NotFound, match="not installed"):
            await switcher.switch(node.row, NEXT)
        await switcher.switch(node.row, NEW)
        await node.hears("STATUS=1.1.0: serves")
        after = await switcher.look(node.row)
        assert (
            after == replace(before, active=NEW, switched_unix_ms=after.switched_unix_ms) != replace(before, active=NEW)
        )
    assert node.machine.steps()[-1] == "1.1.0 stopped"
    with pytest.raises(Unavailable, match="no supervisor is responding"):
        await switcher.look(node.row)


async def test_supervisor_refuses_a_switch_that_arrives_late(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    async def stall_unnoticed() -> None:
        later_ms = CLOCK.unix_ms() + 10_000
        monkeypatch.setattr(CLOCK, "unix_ms", lambda: later_ms)

    async with node.running():
        with pytest.raises(Busy, match="expired"):
            await node.switcher().switch(node.row, NEW, stall_unnoticed)
        assert (await node.switcher().look(node.row)).active == OLD


async def test_expired_switch_is_not_sent(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """A supervisor of release 1.1 would obey it."""
    monkeypatch.setattr(client, "SWITCH_VALID_SECONDS", 0.0)
    async with node.running():
        with pytest.raises(Unavailable, match="expired before another node was called"):
            await node.switcher().switch(node.row, NEW)


async def test_only_members_are_obeyed(node: Node) -> None:
    own, asked = credential(node.authority, PEER), generate_key_and_csr()
    signed = node.authority.sign_operator(asked.request, "admin", clock=CLOCK, lasting=timedelta(days=1))
    stranger = replace(credential(create_authority(CLUSTER, clock=CLOCK), PEER), authority=own.authority)
    async with node.running():
        for shown, error in (
            (credential(node.authority, REMOVED), PermissionDenied),
            (replace(own, certificate=signed, key=asked.key), PermissionDenied),
            (stranger, Unavailable),
        ):
            with pytest.raises(error):
                await node.switcher(shown).switch(node.row, NEW)
        assert (await node.switcher().look(node.row)).active == OLD


async def test_supervisor_follows_when_the_daemon_changes_its_authority(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervision, "RELOAD_SECONDS", 0.01)
    successor, folder = create_authority(CLUSTER, clock=CLOCK), node.machine.identity
    renewed = credential(successor, OWN)
    async with node.running():
        own = identities.load(folder, clock=CLOCK)
        own = identities.set_trusted_authorities(folder, own, [node.authority.certificate, successor.certificate])
        identities.renew(folder, own, certificate=renewed.certificate, key=renewed.key, clock=CLOCK)
        switcher, seen = node.switcher(credential(successor, PEER)), None
        async with asyncio.timeout(PATIENCE_SECONDS):
            while seen is None:
                with suppress(Unavailable):
                    seen = await switcher.look(node.row)


async def test_supervisor_does_not_start_twice_or_on_a_guess(node: Node) -> None:
    with pytest.raises(InvalidArgument, match="no slot is active"):
        await node.supervise(None)
    with node.machine.link.lock_for_writing(), pytest.raises(Conflict):
        await node.supervise(OLD)
    assert not node.machine.steps()


async def test_activation_by_hand_examines_first_and_tells_when_the_node_went_back(node: Node) -> None:
    node.machine.finds(NEW, {"path": "a.b", "message": "no such key", "hint": "drop it"})
    async with node.running():
        with pytest.raises(SafetyRefused, match=r"a\.b: no such key \(drop it\)"):
            await node.activate(NEW)
        node.machine.behave(NEW, "broken")
        with pytest.raises(Unavailable, match=r"is running 1\.0\.0: 1\.1\.0 failed to load"):
            await node.activate(NEW, force=True)
        node.machine.behave(NEW, "well")
        assert await node.activate(NEW, force=True)
        assert node.machine.steps()[-1] == "1.1.0 went"


async def test_series_is_skipped_only_while_the_node_is_stopped(node: Node, tmp_path: Path) -> None:
    node.machine.add(NEXT)
    node.settings = node.settings.model_copy(
        update={"node": node.settings.node.model_copy(update={"data_dir": tmp_path})}
    )
    write_marker(OsFiles(), paths_of(node.settings).data_marker, cluster=CLUSTER, node="1", version=SERIES[0].version)
    async with node.running():
        with pytest.raises(SafetyRefused, match=r"cannot skip 1\.1.*release\.skipped"):
            await node.activate(NEXT)
    assert not await node.activate(NEXT)
    assert (node.machine.identity / "slot" / "active").readlink().name == str(NEXT)
    async with node.running(NEXT):
        with pytest.raises(SafetyRefused, match=r"1\.0\.0 is not compatible with 2\.0\.0.*release\.skipped"):
            await node.activate(OLD)


async def test_activation_examines_first_when_no_supervisor_runs(node: Node) -> None:
    node.machine.finds(OLD, "the data is finalised at dwd 1.1")
    assert not await node.activate(NEW)
    with pytest.raises(SafetyRefused, match="finalised at"):
        await node.activate(OLD)
    assert (node.machine.identity / "slot" / "active").readlink().name == str(NEW)
    assert not await node.activate(OLD, force=True)


@pytest.mark.parametrize(
    ("text", "name"),
    [('[rpc]\nbulk = "clear"\nbulk_port = 7402', "rpc.bulk_port"), ('[listen]\ns3 = "0.0.0.0:7402"', "listen.s3")],
)
async def test_setting_is_named_when_it_takes_the_port_of_the_supervisor(node: Node, text: str, name: str) -> None:
    node.config.write_text(text)
    assert load(node.config, {}).listen_addresses[name].port == 7402, "a daemon without a supervisor may have it"
    told = f"{name}: .*:7402 is reserved for the supervisor.*use another port for {name}"
    with pytest.raises(SafetyRefused, match=told):
        await node.activate(OLD)
    with pytest.raises(InvalidArgument, match=told):
        await node.supervise(OLD)


def examiner(machine: Machine, *, clock: Clock = CLOCK, seconds: float = 60) -> Examiner:
    config, marker = machine.release_dir.root / "dwd.toml", machine.release_dir.root / "node.json"
    return Examiner(machine.release_dir, config, marker=marker, own_faults=tuple, clock=clock, seconds=seconds)


@pytest.mark.slow
async def test_release_is_run_once_when_it_has_passed_and_nothing_changes(machine: Machine) -> None:
    clock = ManualClock()
    asking = examiner(machine, clock=clock)

    async def runs(release: Release = NEW) -> int:
        before = len(machine.steps())
        await asyncio.gather(asking.examine(release), asking.examine(release))
        return len(machine.steps()) - before

    assert (await runs(), await runs()) == (1, 0)
    for name in ("dwd.toml", "node.json"):
        (machine.release_dir.root / name).write_text("changed")
        assert await runs() == 1
    machine.release_dir.remove(NEW)
    machine.add(NEW)
    assert await runs() == 1
    clock.advance(REMEMBERED_SECONDS)
    assert await runs() == 1
    machine.finds(OLD, "a port is taken")
    assert await runs(OLD) == 2


async def test_later_release_tells_its_own_series_and_what_its_trial_found(machine: Machine) -> None:
    machine.add(NEXT)
    machine.finds(NEXT, {"path": "", "message": "the log cannot be opened"})
    found = await examiner(machine).examine(NEXT)
    assert found == Fitness(series=Series(name="2.0", follows="1.1", version=19), faults=("the log cannot be opened",))


@pytest.mark.slow
async def test_release_is_unfit_when_it_fails_hangs_or_talks_nonsense(machine: Machine) -> None:
    async def fault(seconds: float = 60) -> str:
        (only,) = (await examiner(machine, seconds=seconds).examine(NEW)).faults
        return only

    machine.answer(NEW, "examine", [])
    assert "cannot check" in await fault()
    (machine.release_dir.require_slot(NEW).path / "examine.json").unlink()
    assert "`dwd examine` of 1.1.0 ended with exit code 1: " in await fault()
    machine.behave(NEW, "loading")
    assert "did not respond" in await fault(0.05)
    machine.release_dir.require_slot(NEW).python.unlink()
    assert "cannot check 1.1.0: FileNotFoundError" in await fault()
