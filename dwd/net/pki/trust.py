"""Which authorities are trusted: one PEM file that holds them all, the one that signs first.

While an authority is being replaced there are two, and whoever is asked trusts certificates of either. An authority is
named by the first 16 hex digits of the SHA-256 of its certificate.
"""

from __future__ import annotations

from collections.abc import Iterable

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes

from dwd.base.errors import Unauthenticated
from dwd.net.pki.credentials import certificate_pem
from dwd.net.pki.peers import load_certificate

AUTHORITIES_MAX = 8
"""The most authorities in one bundle. A rotation needs two."""


def authorities_of(bundle: bytes) -> tuple[x509.Certificate, ...]:
    """Returns the authorities in a PEM bundle. Raises Unauthenticated if it is malformed, empty or has too many."""
    try:
        found = x509.load_pem_x509_certificates(bundle)
    except ValueError as error:
        raise Unauthenticated("security.bad_certificate", f"invalid PEM certificates: {error}") from error
    if not 1 <= len(found) <= AUTHORITIES_MAX:
        raise Unauthenticated("security.bad_certificate", f"found {len(found)} CAs, expected 1 to {AUTHORITIES_MAX}")
    return tuple(found)


def bundle_of(certificates: Iterable[bytes]) -> bytes:
    """One bundle of these certificates (PEM), in their order and each once."""
    return b"".join(dict.fromkeys(certificate_pem(load_certificate(one)) for one in certificates))


def authority_name(certificate: bytes | x509.Certificate) -> str:
    parsed = certificate if isinstance(certificate, x509.Certificate) else load_certificate(certificate)
    return parsed.fingerprint(hashes.SHA256()).hex()[:16]


def authority_names(bundle: bytes) -> tuple[str, ...]:
    """The names of all authorities in a bundle, in its order."""
    return tuple(authority_name(one) for one in authorities_of(bundle))


def issuer_in(certificate: bytes | x509.Certificate, bundle: bytes) -> x509.Certificate | None:
    """The authority in `bundle` that signed `certificate`; None when none of them did."""
    parsed = certificate if isinstance(certificate, x509.Certificate) else load_certificate(certificate)
    for authority in authorities_of(bundle):
        try:
            parsed.verify_directly_issued_by(authority)
        except (ValueError, TypeError, InvalidSignature):
            continue
        return authority
    return None
