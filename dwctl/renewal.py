"""Renewing the operator's certificate: by itself once two thirds of its life are over or its authority is replaced, or
when it is asked for.

The key stays what it is, so that one file is replaced in one step: whatever breaks off, certificate and key belong
together, and copies of the directory elsewhere go on until their own certificate ends.

Invariants: no command fails, and none takes RENEW_SECONDS longer, because a renewal did not come about; one that
failed is not tried again for RETRY_SECONDS.
"""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING

from dwctl.context import ClusterContext
from dwctl.credentials import Credentials, now_unix_ms, read_credentials
from dwctl.files import write_whole
from dwctl.trust import learn_authorities
from dwd.base.crypto_policy import CURVE
from dwd.base.errors import DwError, StorageFailed

if TYPE_CHECKING:
    from dwctl.client import AdminClient
    from dwd.pb.admin.v1 import operators_pb2

RENEW_SECONDS = 3.0
RETRY_SECONDS = 600.0


def renew_when_due(client: AdminClient, cluster: ClusterContext) -> None:
    """Renew the certificate if two thirds of its life are over. Raises nothing."""
    try:
        credentials = read_credentials(cluster)
        if not credentials.is_due(now_unix_ms()) or _was_tried(cluster):
            return
        _note_try(cluster)
        renew(client, cluster, credentials, seconds=RENEW_SECONDS)
        _tried(cluster).unlink(missing_ok=True)
    except (DwError, OSError):
        return


def renew(
    client: AdminClient, cluster: ClusterContext, credentials: Credentials, *, seconds: float
) -> operators_pb2.IssuedOperator:
    """Get a new certificate for the present key and put it in the place of the old one. Raises DwError."""
    request = client.operators_pb.RenewOperatorRequest(certificate_request=certificate_request(credentials.key))
    issued = client.ask(client.operators.RenewOperator, request, seconds=seconds)
    learn_authorities(cluster, issued.authority)  # first: it holds what signed the certificate
    _write(cluster.certificate, issued.certificate)
    return issued


def new_key() -> bytes:
    """A private key in PEM, made here and never sent."""
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    made = ec.generate_private_key(getattr(ec, CURVE)())
    return made.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def certificate_request(key: bytes) -> bytes:
    """A request (PEM) to sign the public key that belongs to `key`. It names nothing: the signer decides the name."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
    from cryptography.x509.oid import NameOID

    private = load_pem_private_key(key, password=None)
    if not isinstance(private, ec.EllipticCurvePrivateKey):
        raise DwError("context.key_kind", "the operator's key is not a P-256 key", hint="create a new key")
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "dwctl")])
    made = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(private, hashes.SHA256())
    return made.public_bytes(Encoding.PEM)


def _write(path: Path, content: bytes) -> None:
    try:
        write_whole(path, content.decode(), mode=0o600)
    except OSError as error:
        raise StorageFailed(
            "context.unwritable",
            f"cannot write {path}: {error.strerror}",
            hint="run dwctl as the owner of the directory",
        ) from error


def _tried(cluster: ClusterContext) -> Path:
    return cluster.certificate.with_name(f".{cluster.certificate.name}.renewal")


def _was_tried(cluster: ClusterContext) -> bool:
    """Whether a renewal failed a moment ago; a stamp of the future, of a clock that was wrong, says nothing."""
    try:
        return 0 <= time.time() - _tried(cluster).stat().st_mtime < RETRY_SECONDS
    except OSError:
        return False


def _note_try(cluster: ClusterContext) -> None:
    """Raises OSError where the directory is not ours to write: then a renewal could not be kept either."""
    write_whole(_tried(cluster), "")
