"""Defines the credentials for mutual TLS: a certificate, its key and the trusted CAs."""

from dataclasses import field

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from dwd.base import crypto_policy
from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId
from dwd.net.pki.peers import load_certificate

CURVE: type[ec.EllipticCurve] = getattr(ec, crypto_policy.CURVE)


@frozen
class Credential:
    """A certificate, its key and the trusted CAs, all in PEM. The key never appears in a repr."""

    cluster_id: ClusterId
    authority: bytes
    certificate: bytes
    key: bytes = field(repr=False)


@frozen
class KeyRequest:
    """A fresh private key and the signing request for it, both in PEM. The key stays where it was made."""

    key: bytes = field(repr=False)
    request: bytes


def new_private_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(CURVE())


def private_key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def load_private_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    """Parses a PEM private key. Raises Corrupt for anything but an EC P-256 key."""
    try:
        key = serialization.load_pem_private_key(pem, password=None)
    except (ValueError, TypeError) as error:
        raise Corrupt("security.bad_key", "not a valid PEM private key") from error
    if not isinstance(key, ec.EllipticCurvePrivateKey) or not isinstance(key.curve, CURVE):
        raise Corrupt("security.bad_key", "the private key is not a P-256 key")
    return key


def certificate_pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def generate_key_and_csr() -> KeyRequest:
    """Generates a private key and a certificate signing request."""
    key = private_key_pem(new_private_key())
    return KeyRequest(key=key, request=build_csr(key))


def build_csr(key: bytes) -> bytes:
    """Returns a signing request for `key`, both in PEM. It requests no names, because the CA chooses them.

    Raises Corrupt for anything but an EC P-256 key.
    """
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "dwd")])
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject)
    return builder.sign(load_private_key(key), hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def check_key_matches(certificate: bytes, key: bytes) -> None:
    """Raises Corrupt unless `key` is the private key of `certificate`."""
    expected = load_certificate(certificate).public_key()
    if load_private_key(key).public_key() != expected:
        raise Corrupt("security.key_mismatch", "the private key does not match the certificate")
