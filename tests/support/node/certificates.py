"""A node whose certificate renewal is under test."""

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from dwd.base.ids import NodeId, Stamp
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import AuthorityRow, AuthorityState
from dwd.net.keys.keyring import Keyring, new_keyring
from dwd.net.keys.node_encryption import new_key_pair
from dwd.net.pki import identity as identities
from dwd.net.pki.authority import Authority, create_authority, encrypt_authority_key
from dwd.net.pki.credentials import Credential, generate_key_and_csr
from dwd.net.pki.identity import Identity
from dwd.net.pki.trust import authority_name
from dwd.node.identity.certificate import NodeCertificate
from dwd.node.identity.renewal import CertificateWorker
from dwd.raft.host.clock_guard import ClockStatus
from tests.support.fakes.manual_clock import ManualClock
from tests.support.node.rows import CLUSTER, node_row, topology

LASTING = timedelta(days=90)
DAY = 86_400
RIGHT = ClockStatus(offset_seconds=0.0, off=False, known=3, voters=3)


@dataclass
class Shown:
    """Server and channels in one: what they were told."""

    credentials: list[Credential] = field(default_factory=list)
    leave_seconds: list[float] = field(default_factory=list)

    def renew(self, credential: Credential, *, leave_seconds: float = 0.0) -> None:
        self.credentials.append(credential)
        self.leave_seconds.append(leave_seconds)


@dataclass
class World:
    directory: Path
    clock: ManualClock
    authority: Authority
    ring: Keyring
    own: NodeCertificate
    server: Shown
    channels: Shown
    topology: Topology | None
    fresh: bool = True
    clock_status: ClockStatus = RIGHT
    recovered_since: datetime | None = None

    def worker(self) -> CertificateWorker:
        return CertificateWorker(
            own=self.own,
            ring=self.ring,
            topology=lambda: self.topology,
            is_fresh=lambda: self.fresh,
            clock_status=lambda: self.clock_status,
            clock=self.clock,
            lasting=LASTING,
            names=("127.0.0.1",),
            recovered_since=lambda _: self.recovered_since,
        )

    def days_left(self) -> float:
        return identities.get_node_validity_period(self.own.identity).seconds_left(self.clock.unix_ms()) / DAY

    def names_authorities(self, signing: Authority, *others: Authority) -> None:
        """Control names these from now on."""
        assert self.topology is not None
        assert self.topology.cluster is not None
        cluster = replace(
            self.topology.cluster,
            authority_certificate=signing.certificate,
            sealed_authority_key=encrypt_authority_key(self.ring, signing),
        )
        rows = tuple(
            AuthorityRow(
                name=authority_name(one.certificate),
                certificate=one.certificate,
                sealed_key=b"",
                state=AuthorityState.OLD,
                since=Stamp(0),
            )
            for one in others
        )
        self.topology = replace(self.topology, cluster=cluster, authority_rows=rows)


@pytest.fixture
def world(tmp_path: Path) -> World:
    clock, server, channels = ManualClock(), Shown(), Shown()
    authority, ring, request = create_authority(CLUSTER, clock=clock), new_keyring(), generate_key_and_csr()
    identity = Identity(
        node_id=NodeId(1),
        node_name="n1",
        credential=Credential(
            cluster_id=CLUSTER,
            authority=authority.certificate,
            certificate=authority.sign_node(request.request, NodeId(1), clock=clock),
            key=request.key,
        ),
        sealing=new_key_pair(),
    )
    identities.create(tmp_path / "identity", identity)
    made = World(
        directory=tmp_path / "identity",
        clock=clock,
        authority=authority,
        ring=ring,
        own=NodeCertificate(tmp_path / "identity", identity, clock, server, channels),
        server=server,
        channels=channels,
        topology=topology(node_row(1), node_row(2)),
    )
    made.names_authorities(authority)
    return made
