"""Whom the operator's side trusts: taken over from the cluster whenever dwctl speaks to it.

While an authority is replaced, both are trusted. A node whose copy of the truth is old must not take the newer one
away again: only what was made before the newest that the node names can go.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from dwctl.context import ClusterContext
from dwctl.files import write_whole
from dwd.base.errors import InvalidArgument
from dwd.base.user_files import read_keys

if TYPE_CHECKING:
    from cryptography import x509


def learn_authorities(context: ClusterContext, received: bytes) -> bool:
    """Trust the authorities (PEM) that a node of the cluster named. False when that is nothing new, or the file is not
    ours to write: then the next call learns it.
    """
    try:
        present = read_keys(context.authority)
        if not received or received == present:
            return False
        merged = merge(present, received)
        if merged == present:
            return False
        write_whole(context.authority, merged.decode("ascii"), mode=0o600)
    except (OSError, ValueError):
        return False
    return True


def trust_file(context: ClusterContext, file: Path) -> int:
    """Trust the authorities in a PEM file that came from a node's host; how many. Raises InvalidArgument."""
    try:
        received = read_keys(file)
        merged = merge(b"", received)
        write_whole(context.authority, merged.decode("ascii"), mode=0o600)
    except OSError as error:
        raise InvalidArgument("context.unreadable", f"cannot use {error.filename or file}: {error.strerror}") from error
    except ValueError as error:
        raise InvalidArgument(
            "context.no_authority",
            f"{file} contains no PEM certificates",
            hint="use authority.pem from the identity_dir of a node",
        ) from error
    return merged.count(b"-----BEGIN CERTIFICATE-----")


def is_certificate_of(context: ClusterContext, authority: str) -> bool:
    """Whether the operator's certificate is of the authority of that name, as `cluster authority show` tells it."""
    from cryptography import x509
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives import hashes

    if context.token is not None:
        return False
    certificate = x509.load_pem_x509_certificate(read_keys(context.certificate))
    for one in x509.load_pem_x509_certificates(read_keys(context.authority)):
        if one.fingerprint(hashes.SHA256()).hex()[:16] == authority:
            with suppress(ValueError, TypeError, InvalidSignature):
                certificate.verify_directly_issued_by(one)
                return True
    return False


def merge(present: bytes, received: bytes) -> bytes:
    """What is told first, then what is present and newer than all of that. Raises ValueError for what is no PEM."""
    from cryptography import x509

    named = x509.load_pem_x509_certificates(received)
    newest = max(one.not_valid_before_utc for one in named)
    had = x509.load_pem_x509_certificates(present) if present else []
    kept = [one for one in had if one.not_valid_before_utc > newest]
    return b"".join(dict.fromkeys(_pem(one) for one in (*named, *kept)))


def _pem(certificate: x509.Certificate) -> bytes:
    from cryptography.hazmat.primitives.serialization import Encoding

    return certificate.public_bytes(Encoding.PEM)
