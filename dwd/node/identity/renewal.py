"""Renews this node's certificate before it expires, and keeps the node's list of trusted CAs up to date.

The control Raft group stores the cluster-wide state (the control state), which lists the CAs and has the encrypted CA
key. A node signs its next certificate itself: its keyring decrypts the CA key in its own copy of that state. So renewal
works even while no other node responds.

Invariants:
* This node trusts a CA before it signs with that CA.
* A CA stays trusted until two things are true. This node's certificate comes from another CA, and the local control
  state is up to date and no longer lists the CA.
* No certificate is issued while the clock is known to be wrong.
"""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.units import format_time_left
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import ClusterRow
from dwd.net.keys.keyring import Keyring
from dwd.net.pki import identity as identities
from dwd.net.pki.authority import decrypt_authority
from dwd.net.pki.credentials import Credential, certificate_pem, generate_key_and_csr
from dwd.net.pki.peers import load_certificate
from dwd.net.pki.renewal import Alarm, get_expiry_alarm, get_validity_period, is_renewal_due
from dwd.net.pki.trust import authority_name, build_ca_bundle, parse_ca_bundle
from dwd.node.context import NodeContext
from dwd.node.identity.certificate import NodeCertificate
from dwd.node.identity.recoveries import find_recovered_validity_start
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.raft.host.clock_guard import ClockStatus
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.worker import Progress

LOOK_SECONDS_MAX = 60.0
LOOKS_PER_LIFE = 12
RECOVERED_SECONDS_MIN = 6 * 3_600.0
"""This long before a certificate from `dwd recover-identity` expires, its renewal stops waiting for the cluster."""

RENEWALS = counter(
    "dwd.node.certificate.renewals",
    "Certificate renewals of this node, by outcome",
    "{renewal}",
    labels=("outcome",),
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.node")


class CertificateWorker:
    """The worker that renews the node's certificate, and syncs its trusted CAs with the control group."""

    name = "node.certificate"

    def __init__(
        self,
        *,
        own: NodeCertificate,
        ring: Keyring,
        topology: Callable[[], Topology | None],
        is_fresh: Callable[[], bool],
        clock_status: Callable[[], ClockStatus],
        clock: Clock,
        lasting: timedelta,
        names: tuple[str, ...],
        recovered_since: Callable[[Credential], datetime | None],
    ) -> None:
        """Creates the worker. `lasting` and `names` are the lifetime and host names of new certificates.

        `recovered_since` returns the start of a certificate's validity if `dwd recover-identity` issued it.
        """
        self._own = own
        self._ring = ring
        self._topology = topology
        self._is_fresh = is_fresh
        self._clock_status = clock_status
        self._clock = clock
        self._lasting = lasting
        self._names = names
        self._recovered_since = recovered_since
        self._logged_alarm = Alarm.NONE
        self.idle_seconds = min(LOOK_SECONDS_MAX, lasting.total_seconds() / LOOKS_PER_LIFE)

    async def work(self) -> Progress:
        """Updates the trusted CAs, and renews this node's certificate if that is due."""
        topology = self._topology()
        if topology is None or topology.cluster is None or topology.node(self._own.identity.node_id) is None:
            return Progress.IDLE
        try:
            if self._is_superseded(topology.cluster.authority_certificate):
                self._own.failing = "this node's copy of the control group is out of date"
                return Progress.THROTTLED
            await self._sync_trusted_cas(topology)
            if self._is_due(topology.cluster.authority_certificate):
                if self._should_delay_renewal():
                    return Progress.THROTTLED
                await self._renew(topology.cluster)
        except DwError as error:
            self._own.failing = error.message
            RENEWALS.add(1, outcome="failed")
            raise
        finally:
            self._log_expiry_alarm()
        self._own.failing = ""
        return Progress.IDLE

    def _is_superseded(self, authority: bytes) -> bool:
        """Returns whether the CA is older than this node's current issuer while the local control state is stale.

        A node with an empty data directory replays past CA rotations. If the node renewed its certificate with a CA
        that has since been dropped, no peer would accept the node again.
        """
        lives = identities.get_ca_validity_periods(self._own.identity)
        issued = lives[identities.issuer_name(self._own.identity)].begins_unix_ms
        return get_validity_period(load_certificate(authority)).begins_unix_ms < issued and not self._is_fresh()

    async def _sync_trusted_cas(self, topology: Topology) -> None:
        """Trusts the CAs that the control group lists.

        Once that list is fresh, drops all other CAs except the issuer of this node's certificate.
        """
        present = self._own.identity.credential.authority
        wanted = [ca for ca in topology.authorities() if not self._is_superseded(ca)]
        named = {authority_name(ca) for ca in wanted}
        issuer = identities.issuer_name(self._own.identity)
        retained = [
            certificate_pem(ca)
            for ca in parse_ca_bundle(present)
            if (name := authority_name(ca)) not in named and (name == issuer or not self._is_fresh())
        ]
        bundle = build_ca_bundle((*wanted, *retained))
        if bundle == present:
            return
        await self._own.set_trusted_cas((*wanted, *retained))
        _log.info("trusted CAs updated", authorities=sorted(identities.get_ca_validity_periods(self._own.identity)))

    def _is_due(self, signer: bytes) -> bool:
        standing = self._own.get_status()
        name = authority_name(signer)
        life = standing.authorities[name]
        return standing.issuer != name or is_renewal_due(standing.life, life, self._lasting, self._clock.unix_ms())

    def _should_delay_renewal(self) -> bool:
        """Returns whether to delay the renewal, because a wrong clock would produce an unusable certificate.

        Unless expiry is near, renewal waits until the node has compared its clock with its peers' clocks. After an
        identity recovery, it waits for contact with the cluster instead. Raises Unavailable if the clock is known to be
        wrong.
        """
        status = self._clock_status()
        if status.off:
            raise Unavailable(
                "node.clock_off",
                "this node cannot renew its certificate because its clock is wrong",
                hint="correct this machine's clock; see `dwctl cluster status`",
            )
        life = self._own.get_status().life
        if self._find_backdate() is not None:
            return not self._is_fresh() and life.seconds_left(self._clock.unix_ms()) > RECOVERED_SECONDS_MIN
        calm = get_expiry_alarm(life, self._clock.unix_ms()) is Alarm.NONE
        return calm and status.voters > 1 and status.offset_seconds is None

    async def _renew(self, cluster: ClusterRow) -> None:
        authority = decrypt_authority(
            self._ring,
            cluster.cluster,
            certificate=cluster.authority_certificate,
            sealed_key=cluster.sealed_authority_key,
        )
        csr = generate_key_and_csr()
        certificate = authority.sign_node(
            csr.request,
            self._own.identity.node_id,
            clock=self._clock,
            names=self._names,
            lasting=self._lasting,
            since=self._find_backdate(),
        )
        await self._own.install(certificate=certificate, key=csr.key)
        RENEWALS.add(1, outcome="renewed")
        life = identities.get_node_validity_period(self._own.identity)
        _log.info(
            "this node's certificate was renewed",
            until=datetime.fromtimestamp(life.ends_unix_ms / 1000, UTC).isoformat(),
            authority=authority_name(cluster.authority_certificate),
        )

    def _find_backdate(self) -> datetime | None:
        """Returns the time to backdate the next certificate to, or None for no backdating.

        If `dwd recover-identity` issued the current certificate, the next one gets the same start time. The peers'
        clocks may not be set yet.
        """
        return self._recovered_since(self._own.identity.credential)

    def _log_expiry_alarm(self) -> None:
        """Logs an error once for each alarm level that the approaching expiry reaches."""
        life = identities.get_node_validity_period(self._own.identity)
        now = self._clock.unix_ms()
        alarm = get_expiry_alarm(life, now)
        if alarm > self._logged_alarm:
            _log.error(
                "cannot renew this node's certificate",
                left=format_time_left(life.seconds_left(now)),
                reason=self._own.failing,
            )
        self._logged_alarm = alarm


def build_certificate_worker(node_context: NodeContext, network: Network, metadata: Metadata) -> CertificateWorker:
    """Builds the worker that renews this node's certificate."""
    view = metadata.client.view

    def is_fresh() -> bool:
        try:
            metadata.client.freshness.require()
        except DwError:
            return False
        return True

    return CertificateWorker(
        own=network.certificate,
        ring=node_context.keyring,
        topology=view.topology_or_none,
        is_fresh=is_fresh,
        clock_status=metadata.host.clock,
        clock=node_context.clock,
        lasting=timedelta(minutes=node_context.settings.identity.certificate_minutes),
        names=(node_context.settings.advertise.host,),
        recovered_since=partial(find_recovered_validity_start, node_context.files, node_context.paths),
    )
