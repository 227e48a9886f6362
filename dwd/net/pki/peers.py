"""Identifies a peer from its cluster certificate.

An identity is one URI in the certificate (a SPIFFE id whose trust domain is the cluster):

    spiffe://<cluster id>/node/<16 hex digits>
    spiffe://<cluster id>/operator/<name>
    spiffe://<cluster id>/join/<token id>

Source: the SPIFFE-ID standard (one URI per certificate, trust domain and path); RFC 5280 4.2.1.6.
Hazard: parsing an identity verifies neither the certificate's chain nor its dates, because TLS has already done so for
a peer. Call `check_validity` for a certificate that was read from disk, or that may have expired during a long stream.
"""

import re
from datetime import UTC, datetime
from enum import Enum
from functools import lru_cache

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument, Unauthenticated, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, NodeId, hex_id, parse_hex_id
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.names import NAME_FORM
from dwd.base.validation.rules import length_rule

NODE_DOMAIN = "node.dwd"
"""The DNS name in every node's certificate. Callers verify this name when any node of the cluster will do."""
NAMES_KEPT_MAX = 4_096
"""The size of the cache of `node_server_name`, which avoids building the name for each message."""

NAME = register_field(
    TextField(
        name="operator.name",
        about="The name of an operator, as it appears in a certificate.",
        rules=(length_rule(1, 64), NAME_FORM),
        refusal=Refusal(code="security.bad_name"),
    )
)
"""The validation rules for an operator's name. They also apply to the names of nodes and joining machines."""
_CLUSTER_ID = re.compile(r"[0-9a-f]{32}")
_URI = re.compile(r"spiffe://([^/]+)/([a-z]+)/([^/]+)")


class PeerKind(Enum):
    """The kind of caller that a certificate or token identifies."""

    NODE = "node"
    OPERATOR = "operator"
    JOIN = "join"
    """A machine with a join token. It may only ask to become a node."""
    BEARER = "token"
    """A caller with a REST API token. This kind never appears in a certificate."""
    REGION = "region"
    """A node of another region that calls the inter-region listener. Its certificate has the kind NODE."""


CERTIFIED = (PeerKind.NODE, PeerKind.OPERATOR, PeerKind.JOIN)


@frozen
class Peer:
    """A caller authenticated by a cluster certificate or an API token. `node_id` is set only for nodes."""

    kind: PeerKind
    name: str
    node_id: NodeId | None
    expires_unix_ms: int
    key: bytes = b""
    """The SHA-256 of the public key in the caller's certificate."""
    person: str = ""
    """The person who signed in to obtain the token, as oidc/PROVIDER/SUBJECT."""

    def __str__(self) -> str:
        return f"{self.kind.value}/{self.name}"


@lru_cache(maxsize=NAMES_KEPT_MAX)
def node_server_name(node_id: NodeId) -> str:
    """Returns the node's unique DNS name, which callers verify in its certificate."""
    return f"{hex_id(node_id)}.{NODE_DOMAIN}"


def identity_uri(cluster_id: ClusterId, kind: PeerKind, name: str) -> str:
    """Returns the SPIFFE ID to put in a certificate. Raises InvalidArgument for names outside `[a-z0-9._-]`."""
    check_cluster_id(cluster_id)
    NAME.check(name)
    return f"spiffe://{cluster_id}/{kind.value}/{name}"


def check_cluster_id(cluster_id: str) -> ClusterId:
    if _CLUSTER_ID.fullmatch(cluster_id) is None:
        raise InvalidArgument(
            "security.bad_cluster_id", f"invalid cluster ID (expected 32 hex digits): {cluster_id[:40]!r}"
        )
    return ClusterId(cluster_id)


def parse_identity(certificate: bytes | x509.Certificate, cluster_id: ClusterId) -> Peer:
    """Returns the peer that a certificate identifies. Accepts DER, PEM or a parsed certificate.

    Raises VersionRefused for another cluster's certificate, Unauthenticated for one without a valid identity.
    """
    parsed = certificate if isinstance(certificate, x509.Certificate) else load_certificate(certificate)
    try:
        names = parsed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        uris = names.get_values_for_type(x509.UniformResourceIdentifier)
    except x509.ExtensionNotFound:
        uris = []
    match = _URI.fullmatch(uris[0]) if len(uris) == 1 else None
    if match is None:
        raise Unauthenticated("security.no_identity", "the certificate contains no dwd cluster identity")
    domain, kind_name, name = match.groups()
    if domain != cluster_id:
        raise VersionRefused(
            "security.wrong_cluster",
            f"the certificate belongs to cluster {domain[:32]}, but this is cluster {cluster_id}",
            hint="use the identity and context of this cluster",
        )
    kinds = {kind.value: kind for kind in CERTIFIED}
    if kind_name not in kinds or not NAME.is_valid(name):
        raise Unauthenticated("security.no_identity", f"the certificate has an unknown peer type: {kind_name!r}")
    kind = kinds[kind_name]
    try:
        node_id = NodeId(parse_hex_id(name)) if kind is PeerKind.NODE else None
    except InvalidArgument as error:
        raise Unauthenticated("security.no_identity", f"the certificate has an invalid node ID: {name!r}") from error
    return Peer(
        kind=kind,
        name=name,
        node_id=node_id,
        expires_unix_ms=int(parsed.not_valid_after_utc.timestamp() * 1000),
        key=hash_public_key(parsed),
    )


def hash_public_key(certificate: x509.Certificate) -> bytes:
    """Returns the SHA-256 of the certificate's public key, which stays the same on renewal."""
    digest = hashes.Hash(hashes.SHA256())
    digest.update(certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
    return digest.finalize()


def load_certificate(content: bytes) -> x509.Certificate:
    """Parses a DER or PEM certificate. Raises Unauthenticated."""
    try:
        if content.lstrip().startswith(b"-----"):
            return x509.load_pem_x509_certificate(content)
        return x509.load_der_x509_certificate(content)
    except ValueError as error:
        raise Unauthenticated("security.bad_certificate", f"invalid certificate: {error}") from error


def check_validity(
    certificate: x509.Certificate,
    clock: Clock,
    *,
    what: str,
    expired: str = "renew the certificate; if the time shown is wrong, correct this machine's clock",
) -> None:
    """Raises Unauthenticated if the certificate is expired or not yet valid.

    `what` names it in the message, and `expired` is the hint for an expired one.
    """
    now = datetime.fromtimestamp(clock.unix_ms() / 1000, UTC)
    if now >= certificate.not_valid_after_utc:
        raise Unauthenticated(
            "security.certificate_expired",
            f"{what} expired at {_format_utc(certificate.not_valid_after_utc)}; it is now {_format_utc(now)}",
            hint=expired,
        )
    if now < certificate.not_valid_before_utc:
        raise Unauthenticated(
            "security.certificate_not_yet_valid",
            f"{what} is not valid before {_format_utc(certificate.not_valid_before_utc)}; it is now {_format_utc(now)}",
            hint="check this machine's clock, which is probably behind",
        )


def _format_utc(moment: datetime) -> str:
    return moment.strftime("%Y-%m-%d %H:%M:%S UTC")
