"""Issues certificates to nodes, operators and joining machines, using the cluster CA's P-256 key.

The key is stored encrypted in the control group, which is the Raft group for cluster-wide state. So nodes can still
join after the first node is lost.

Invariants: the CA chooses every name in a certificate, and a signing request only proves possession of a key. Operators
and joining machines cannot impersonate a server, because their certificates have no server usage and no node name. A
join certificate's lifetime is given in minutes, up to JOIN_MINUTES_MAX.
Source: RFC 5280.
"""

import ipaddress
from collections.abc import Sequence
from dataclasses import field
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, NodeId, hex_id
from dwd.net.keys.keyring import Keyring
from dwd.net.pki.credentials import (
    CURVE,
    Credential,
    certificate_pem,
    load_private_key,
    new_private_key,
    private_key_pem,
)
from dwd.net.pki.peers import (
    NODE_DOMAIN,
    PeerKind,
    check_cluster_id,
    check_validity,
    identity_uri,
    load_certificate,
    node_server_name,
)
from dwd.net.pki.renewal import BACKDATE

AUTHORITY_DAYS = 7300
NODE_LIFE = timedelta(days=90)
"""The default lifetime of a node's certificate. The node renews it itself (dwd.node.identity.certificate)."""
OPERATOR_LIFE = timedelta(days=30)
"""The default lifetime of an operator's certificate. dwctl renews the certificate automatically."""
JOIN_MINUTES_MAX = 7 * 24 * 60
NODE_NAMES_MAX = 32
COMMON_NAME_CHARS_MAX = 64
PURPOSE = "authority"
CONTEXT = b"cluster authority key"


@frozen
class Authority:
    """The cluster's CA. `certificate` and `key` are PEM, and are all that must be stored."""

    cluster_id: ClusterId
    certificate: bytes
    key: bytes = field(repr=False)

    def sign_node(
        self,
        request: bytes,
        node_id: NodeId,
        *,
        clock: Clock,
        names: Sequence[str] = (),
        lasting: timedelta = NODE_LIFE,
        since: datetime | None = None,
    ) -> bytes:
        """Signs a node's certificate signing request and returns the certificate in PEM.

        `names` are additional DNS names or IP addresses. The validity starts BACKDATE before now, or at `since` if that
        is earlier. It never starts before the CA's own validity.
        """
        if len(names) > NODE_NAMES_MAX:
            raise InvalidArgument("security.too_many_names", f"a node can have at most {NODE_NAMES_MAX} names")
        general = [x509.DNSName(node_server_name(node_id)), x509.DNSName(NODE_DOMAIN), *map(_parse_alt_name, names)]
        key = _verify_signing_request(request)
        return self._sign_certificate(
            key, PeerKind.NODE, hex_id(node_id), general, clock=clock, lasting=lasting, since=since
        )

    def sign_operator(self, request: bytes, name: str, *, clock: Clock, lasting: timedelta = OPERATOR_LIFE) -> bytes:
        """Returns an operator's certificate in PEM."""
        key = _verify_signing_request(request)
        return self._sign_certificate(key, PeerKind.OPERATOR, name, [], clock=clock, lasting=lasting)

    def issue_operator(self, name: str, *, clock: Clock, lasting: timedelta = OPERATOR_LIFE) -> Credential:
        """Generates a key and a certificate for an operator."""
        return self._issue(PeerKind.OPERATOR, name, clock=clock, lasting=lasting)

    def issue_join(self, token_id: str, *, clock: Clock, minutes: int) -> Credential:
        """Generates the key and the certificate for a join token."""
        if not 1 <= minutes <= JOIN_MINUTES_MAX:
            raise InvalidArgument(
                "security.bad_lifetime",
                f"a join token's lifetime must be 1 to {JOIN_MINUTES_MAX} minutes, not {minutes}",
            )
        return self._issue(PeerKind.JOIN, token_id, clock=clock, lasting=timedelta(minutes=minutes))

    def _issue(self, kind: PeerKind, name: str, *, clock: Clock, lasting: timedelta) -> Credential:
        key = new_private_key()
        certificate = self._sign_certificate(key.public_key(), kind, name, [], clock=clock, lasting=lasting)
        return Credential(
            cluster_id=self.cluster_id,
            authority=self.certificate,
            certificate=certificate,
            key=private_key_pem(key),
        )

    def _sign_certificate(
        self,
        key: ec.EllipticCurvePublicKey,
        kind: PeerKind,
        name: str,
        general: list[x509.GeneralName],
        *,
        clock: Clock,
        lasting: timedelta,
        since: datetime | None = None,
    ) -> bytes:
        issuer = load_certificate(self.certificate)
        check_validity(issuer, clock, what="the cluster's CA certificate")
        now = _now(clock)
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH]
        if kind is PeerKind.NODE:
            usages.append(ExtendedKeyUsageOID.SERVER_AUTH)
        uri = x509.UniformResourceIdentifier(identity_uri(self.cluster_id, kind, name))
        builder = (
            x509.CertificateBuilder()
            .subject_name(_build_subject(f"{kind.value} {name}"))
            .issuer_name(issuer.subject)
            .public_key(key)
            .serial_number(x509.random_serial_number())
            .not_valid_before(max(min(now - BACKDATE, since or now), issuer.not_valid_before_utc))
            .not_valid_after(min(now + lasting, issuer.not_valid_after_utc))
            .add_extension(x509.SubjectAlternativeName([uri, *general]), critical=False)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_build_key_usage(signs_certificates=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(_authority_key_identifier(issuer), critical=False)
        )
        return certificate_pem(builder.sign(load_private_key(self.key), hashes.SHA256()))


def create_authority(cluster_id: ClusterId, *, clock: Clock, days: int = AUTHORITY_DAYS) -> Authority:
    check_cluster_id(cluster_id)
    key = new_private_key()
    subject = _build_subject(f"dwd cluster {cluster_id}")
    now = _now(clock)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - BACKDATE)
        .not_valid_after(now + timedelta(days=days))
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_build_key_usage(signs_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return Authority(cluster_id=cluster_id, certificate=certificate_pem(certificate), key=private_key_pem(key))


def _verify_signing_request(request: bytes) -> ec.EllipticCurvePublicKey:
    try:
        parsed = x509.load_pem_x509_csr(request)
        proven = parsed.is_signature_valid
        key = parsed.public_key()
    except (ValueError, UnsupportedAlgorithm, InvalidSignature) as error:
        raise InvalidArgument("security.bad_request", "not a valid PEM certificate signing request") from error
    if not proven:
        raise InvalidArgument("security.bad_request", "the signing request is not signed by its own key")
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, CURVE):
        raise InvalidArgument("security.bad_request", "the signing request's key is not a P-256 key")
    return key


def _parse_alt_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        pass
    try:
        wire = name.encode("idna").decode("ascii")
        general = x509.DNSName(wire)
    except (UnicodeError, ValueError) as error:
        raise InvalidArgument("security.bad_name", f"not a valid host name or IP address: {name[:64]!r}") from error
    plain = wire.lower().rstrip(".")
    if "*" in plain or plain == NODE_DOMAIN or plain.endswith("." + NODE_DOMAIN):
        raise InvalidArgument("security.bad_name", f"a node cannot request this name: {name[:64]!r}")
    return general


def _build_subject(name: str) -> x509.Name:
    common = name[:COMMON_NAME_CHARS_MAX]
    return x509.Name(
        [x509.NameAttribute(NameOID.ORGANIZATION_NAME, "dwd"), x509.NameAttribute(NameOID.COMMON_NAME, common)]
    )


def _build_key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _authority_key_identifier(issuer: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    subject_key = issuer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(subject_key)


def _now(clock: Clock) -> datetime:
    return datetime.fromtimestamp(clock.unix_ms() // 1000, UTC)


def encrypt_authority_key(ring: Keyring, authority: Authority) -> bytes:
    """Encrypts the CA's key for storage in the control group."""
    return ring.for_purpose(PURPOSE).seal(authority.key, context=CONTEXT)


def decrypt_authority(ring: Keyring, cluster_id: ClusterId, *, certificate: bytes, sealed_key: bytes) -> Authority:
    """The inverse of `encrypt_authority_key`. Raises Corrupt, VersionRefused."""
    key = ring.for_purpose(PURPOSE).open(sealed_key, context=CONTEXT)
    return Authority(cluster_id=cluster_id, certificate=certificate, key=key)
