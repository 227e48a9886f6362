"""Identifies callers on the inter-region listener and decides what they may request.

The TLS handshake proves only that the CA of some region signed the caller's certificate. The name in the certificate
proves nothing by itself, because any CA can issue any name. The caller is therefore identified as a node of the region
whose CA signed the certificate. The certificate must also name that region's cluster.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache

from dwd.base.errors import PermissionDenied, Unauthenticated, Unavailable
from dwd.base.ids import ClusterId
from dwd.base.regions import Federation, Region, RegionState
from dwd.net.pki.peers import Peer, PeerKind, parse_identity
from dwd.net.pki.trust import find_issuer
from dwd.regions.membership.ports import Audience

SERVICE = "dwd.federation.v1.Links"
APPLY = f"/{SERVICE}/ApplicationWithNames"
"""The method with which this cluster joins a federation. Release 1.5 lacks it, and so cannot admit it unchecked."""
JOIN_METHODS = (APPLY, *(f"/{SERVICE}/Application{suffix}" for suffix in ("", "WithIam", "AsMinio")))
"""The methods with which a cluster may ask to join. Release 1.5 uses the others, and is told to upgrade."""
CERTIFICATES_KEPT_MAX = 4_096

FENCED = "federation.fenced"


class RegionAdmission:
    """Admits nodes of other regions, and callers with a join token that this cluster issued.

    Implements `dwd.net.rpc.admission.Admission`.
    """

    def __init__(self, federation: Callable[[], Federation | None]) -> None:
        self._federation = federation

    def identify(self, certificate: bytes) -> Peer:
        """Returns the region or token holder that owns the certificate.

        Raises Unauthenticated, VersionRefused or Unavailable.
        """
        federation = self._require_federation()
        for region in federation.charter.regions:
            peer = _identify_if_signed(certificate, region.authorities, region.cluster)
            own = region.number == federation.own.number
            if peer is not None and peer.kind is (PeerKind.JOIN if own else PeerKind.NODE):
                return peer if own else replace(peer, kind=PeerKind.REGION, name=str(region.number), node_id=None)
        raise Unauthenticated("federation.stranger", "this listener accepts only nodes of other regions")

    def check(self, peer: Peer, method: str) -> None:
        if (peer.kind is PeerKind.JOIN) != (method in JOIN_METHODS):
            raise PermissionDenied("federation.method", f"{peer} is not allowed to call {method}")

    def authorize_region(self, peer: Peer, epoch: int, audience: Audience) -> Region:
        """Returns the caller's region after checking its state and epoch. Raises PermissionDenied or Unavailable."""
        return require_admitted(self._require_federation().charter.region_by_number(int(peer.name)), epoch, audience)

    def _require_federation(self) -> Federation:
        federation = self._federation()
        if federation is None:
            raise Unavailable("federation.none", "the remote node is not part of a federation yet")
        return federation


def require_admitted(region: Region, epoch: int, audience: Audience) -> Region:
    """Returns the region if it may send a request. Raises PermissionDenied or Unavailable otherwise.

    It rejects a region that was removed. It also rejects an outdated `epoch`, which means that the region was forcibly
    failed over and does not know it yet. The request's `audience` can allow either case.
    """
    if region.state is RegionState.REMOVED and audience < Audience.REMOVED:
        raise PermissionDenied(
            "federation.removed",
            f"region {region.name} was removed from the federation",
            hint="stop it, or run `dwctl region secede` to operate it as a standalone cluster",
        )
    if epoch < region.epoch and audience < Audience.STALE:
        raise Unavailable(
            FENCED,
            f"region {region.name} was failed over, and has not been notified yet",
            hint="wait a few seconds, then run `dwctl region list`",
        )
    return region


@lru_cache(maxsize=CERTIFICATES_KEPT_MAX)
def _identify_if_signed(certificate: bytes, authorities: str, cluster: str) -> Peer | None:
    if find_issuer(certificate, authorities.encode()) is None:
        return None
    return parse_identity(certificate, ClusterId(cluster))
