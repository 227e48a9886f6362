"""Holds the running node's current certificate and trusted CAs.

They are replaced without downtime: new connections use the newest, and calls on old connections finish normally
(`Channels.renew`, `RpcServer.renew`). `dwd.node.identity.renewal` decides when to replace them.

Invariant: a new certificate or list of CAs is written to disk before it takes effect.
"""

import asyncio
from pathlib import Path
from typing import Protocol

from dwd.api.admin.context import CertificateStatus
from dwd.base.clock import Clock
from dwd.net.pki import identity as identities
from dwd.net.pki.credentials import Credential
from dwd.net.pki.identity import Identity
from dwd.net.pki.renewal import Alarm, Life, get_expiry_alarm
from dwd.net.rpc.channels import CLOSE_GRACE_SECONDS
from dwd.runtime.observability.metrics import Audience, gauge

LEAVE_SECONDS_MAX = 3_600.0
"""How long calls that use the previous certificate may continue."""
LEAVE_EARLY_SECONDS = 2.0
"""Calls that use the old certificate are closed this long before it expires, so no peer has to reject them."""

SECONDS_LEFT = gauge(
    "dwd.node.certificate.left", "Time until this node's certificate expires", "s", needed_by=Audience.ON_CALL
)
AUTHORITY_LEFT = gauge(
    "dwd.node.authority.left",
    "Time until a CA that this node trusts expires",
    "s",
    labels=("authority",),
    needed_by=Audience.ON_CALL,
)


class TlsServer(Protocol):
    """The server, which presents the certificate to callers."""

    def renew(self, credential: Credential) -> None: ...


class TlsClient(Protocol):
    """The channels, which use the certificate for outgoing calls."""

    def renew(self, credential: Credential, *, leave_seconds: float) -> None: ...


class NodeCertificate:
    """The node's current identity. Use it only on the event loop, and call `stop` at shutdown."""

    def __init__(
        self, directory: Path, identity: Identity, clock: Clock, server: TlsServer, channels: TlsClient
    ) -> None:
        self.identity = identity
        self.failing = ""
        self._directory = directory
        self._clock = clock
        self._servers = [server]
        self._channels = channels
        self._unwatch = (SECONDS_LEFT.watch(self._read_seconds_left), AUTHORITY_LEFT.watch(self._read_ca_seconds_left))

    def stop(self) -> None:
        for unwatch in self._unwatch:
            unwatch()

    def add_listener(self, shown: TlsServer) -> None:
        """Registers another listener that receives each new certificate."""
        self._servers.append(shown)

    def get_status(self) -> CertificateStatus:
        return CertificateStatus(
            life=identities.get_node_validity_period(self.identity),
            issuer=identities.issuer_name(self.identity),
            authorities=identities.get_ca_validity_periods(self.identity),
            failing=self.failing,
        )

    def check(self) -> str:
        """Returns an error for the health probe if the certificate has expired, or else an empty string."""
        life = identities.get_node_validity_period(self.identity)
        if get_expiry_alarm(life, self._clock.unix_ms()) is Alarm.EXPIRED:
            return f"this node's certificate has expired: {self.failing or 'it is being renewed'}"
        return ""

    async def install(self, *, certificate: bytes, key: bytes) -> None:
        """Saves a new certificate, and uses it for all new connections. Raises Corrupt or StorageFailed."""
        present = self.identity
        self.identity = await asyncio.to_thread(
            identities.renew, self._directory, present, certificate=certificate, key=key, clock=self._clock
        )
        self._apply_credential(identities.get_node_validity_period(present))

    async def set_trusted_cas(self, authorities: tuple[bytes, ...]) -> None:
        """Saves and applies the list of trusted CAs. Raises Corrupt or StorageFailed."""
        self.identity = await asyncio.to_thread(
            identities.set_trusted_authorities, self._directory, self.identity, authorities
        )
        self._apply_credential(identities.get_node_validity_period(self.identity))

    def _apply_credential(self, before: Life) -> None:
        left = before.seconds_left(self._clock.unix_ms()) - LEAVE_EARLY_SECONDS
        for server in self._servers:
            server.renew(self.identity.credential)
        self._channels.renew(
            self.identity.credential, leave_seconds=max(CLOSE_GRACE_SECONDS, min(left, LEAVE_SECONDS_MAX))
        )

    def _read_seconds_left(self) -> float:
        return identities.get_node_validity_period(self.identity).seconds_left(self._clock.unix_ms())

    def _read_ca_seconds_left(self) -> list[tuple[float, dict[str, str | int]]]:
        now = self._clock.unix_ms()
        lives = identities.get_ca_validity_periods(self.identity)
        return [(life.seconds_left(now), {"authority": name}) for name, life in lives.items()]
