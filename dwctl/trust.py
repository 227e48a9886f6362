"""Keeps the CA certificates that dwctl trusts for a cluster in sync with that cluster.

During a CA rotation, both the old and the new CA are trusted. A node that is out of date reports only the old CA, which
must not make dwctl drop the new one. A CA is therefore kept if it is newer than every CA that the node reports.
"""

from contextlib import suppress
from pathlib import Path

lazy from cryptography import x509
lazy from cryptography.exceptions import InvalidSignature
lazy from cryptography.hazmat.primitives import hashes
lazy from cryptography.hazmat.primitives.serialization import Encoding

from dwctl.context import ClusterContext
from dwctl.files import write_atomically
from dwd.base.errors import InvalidArgument
from dwd.base.user_files import read_keys


def update_trusted_cas(context: ClusterContext, received: bytes) -> bool:
    """Saves the CA certificates (PEM) that a node reported. Returns False if nothing changed or saving failed."""
    try:
        present = read_keys(context.authority)
        if not received or received == present:
            return False
        merged = merge(present, received)
        if merged == present:
            return False
        write_atomically(context.authority, merged.decode("ascii"), mode=0o600)
    except OSError, ValueError:
        return False
    return True


def replace_trusted_cas(context: ClusterContext, file: Path) -> int:
    """Replaces the trusted CAs with those in a PEM file, and returns their number. Raises InvalidArgument."""
    try:
        received = read_keys(file)
        merged = merge(b"", received)
        write_atomically(context.authority, merged.decode("ascii"), mode=0o600)
    except OSError as error:
        raise InvalidArgument("context.unreadable", f"cannot use {error.filename or file}: {error.strerror}") from error
    except ValueError as error:
        raise InvalidArgument(
            "context.no_authority",
            f"{file} contains no PEM certificates",
            hint="use authority.pem from the identity_dir of a node",
        ) from error
    return merged.count(b"-----BEGIN CERTIFICATE-----")


def is_certificate_issued_by(context: ClusterContext, authority: str) -> bool:
    """Returns whether the CA `authority` issued the operator's certificate.

    `authority` is the first 16 hex digits of the CA's SHA-256 fingerprint, as `dwctl cluster authority show` lists it.
    """
    if context.token is not None:
        return False
    certificate = x509.load_pem_x509_certificate(read_keys(context.certificate))
    for ca in x509.load_pem_x509_certificates(read_keys(context.authority)):
        if ca.fingerprint(hashes.SHA256()).hex()[:16] == authority:
            with suppress(ValueError, TypeError, InvalidSignature):
                certificate.verify_directly_issued_by(ca)
                return True
    return False


def merge(present: bytes, received: bytes) -> bytes:
    """Merges two PEM bundles of CAs: `present`, which dwctl trusts now, and `received`.

    The result has all CAs of `received`, followed by the CAs of `present` that are newer than all of those.
    Raises ValueError for invalid PEM.
    """
    reported = x509.load_pem_x509_certificates(received)
    newest = max(ca.not_valid_before_utc for ca in reported)
    trusted = x509.load_pem_x509_certificates(present) if present else []
    newer = [ca for ca in trusted if ca.not_valid_before_utc > newest]
    return b"".join(dict.fromkeys(_to_pem(ca) for ca in (*reported, *newer)))


def _to_pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(Encoding.PEM)
