"""Parses and builds the PEM bundle of trusted CAs. The CA that signs new certificates comes first in it.

During a CA rotation the bundle has two CAs, and certificates from either are trusted. A CA's name is the first 16 hex
digits of its certificate's SHA-256.
"""

from collections.abc import Iterable

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes

from dwd.base.errors import Unauthenticated
from dwd.net.pki.credentials import certificate_pem
from dwd.net.pki.peers import load_certificate

AUTHORITIES_MAX = 8
"""The most authorities in one bundle. A rotation needs two."""


def parse_ca_bundle(bundle: bytes) -> tuple[x509.Certificate, ...]:
    """Returns the authorities in a PEM bundle. Raises Unauthenticated if it is malformed, empty or has too many."""
    try:
        authorities = x509.load_pem_x509_certificates(bundle)
    except ValueError as error:
        raise Unauthenticated("security.bad_certificate", f"invalid PEM certificates: {error}") from error
    if not 1 <= len(authorities) <= AUTHORITIES_MAX:
        raise Unauthenticated(
            "security.bad_certificate", f"found {len(authorities)} CAs, expected 1 to {AUTHORITIES_MAX}"
        )
    return tuple(authorities)


def build_ca_bundle(certificates: Iterable[bytes]) -> bytes:
    """Joins certificates into a PEM bundle, in order and without duplicates."""
    return b"".join(dict.fromkeys(certificate_pem(load_certificate(pem)) for pem in certificates))


def authority_name(certificate: bytes | x509.Certificate) -> str:
    """Returns a CA's name: the first 16 hex digits of its certificate's SHA-256."""
    parsed = certificate if isinstance(certificate, x509.Certificate) else load_certificate(certificate)
    return parsed.fingerprint(hashes.SHA256()).hex()[:16]


def authority_names(bundle: bytes) -> tuple[str, ...]:
    """Returns the names of all CAs in a bundle, in order."""
    return tuple(authority_name(authority) for authority in parse_ca_bundle(bundle))


def find_issuer(certificate: bytes | x509.Certificate, bundle: bytes) -> x509.Certificate | None:
    """Returns the CA in `bundle` that signed `certificate`, or None if there is none."""
    parsed = certificate if isinstance(certificate, x509.Certificate) else load_certificate(certificate)
    for authority in parse_ca_bundle(bundle):
        try:
            parsed.verify_directly_issued_by(authority)
        except ValueError, TypeError, InvalidSignature:
            continue
        return authority
    return None
