"""Renews the operator's certificate on request, after two thirds of its lifetime, or after a CA rotation.

The private key is reused, so only the certificate file changes, and it is replaced atomically. Certificate and key
therefore always match. If the credentials were copied elsewhere, the copy keeps working until its certificate expires.

Invariants:
* A failed automatic renewal never fails a command, or delays it by more than RENEW_SECONDS.
* After a failure, automatic renewal is not tried again for RETRY_SECONDS.
"""

import time
from pathlib import Path

lazy from cryptography import x509
lazy from cryptography.hazmat.primitives import hashes
lazy from cryptography.hazmat.primitives.asymmetric import ec
lazy from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
lazy from cryptography.x509.oid import NameOID

from dwctl.context import ClusterContext
from dwctl.credentials import Credentials, now_unix_ms, read_credentials
from dwctl.files import write_atomically
from dwctl.trust import update_trusted_cas
from dwd.base.crypto_policy import CURVE
from dwd.base.errors import DwError, StorageFailed
lazy from dwctl.client import AdminClient
lazy from dwd.pb.admin.v1 import operators_pb2

RENEW_SECONDS = 3.0
RETRY_SECONDS = 600.0


def renew_when_due(client: AdminClient, cluster: ClusterContext) -> None:
    """Renews the certificate if it is due, and ignores failures."""
    try:
        credentials = read_credentials(cluster)
        if not credentials.needs_renewal(now_unix_ms()) or _has_failed_recently(cluster):
            return
        _record_attempt(cluster)
        renew(client, cluster, credentials, seconds=RENEW_SECONDS)
        _get_attempt_marker_path(cluster).unlink(missing_ok=True)
    except DwError, OSError:
        return


def renew(
    client: AdminClient, cluster: ClusterContext, credentials: Credentials, *, seconds: float
) -> operators_pb2.IssuedOperator:
    """Replaces the certificate with a new one for the same key. Raises DwError."""
    request = client.operators_pb.RenewOperatorRequest(certificate_request=certificate_request(credentials.key))
    issued = client.ask(client.operators.RenewOperator, request, seconds=seconds)
    update_trusted_cas(cluster, issued.authority)  # first: it holds what signed the certificate
    _write(cluster.certificate, issued.certificate)
    return issued


def new_key() -> bytes:
    """Generates a PEM private key, which never leaves this machine."""
    key = ec.generate_private_key(getattr(ec, CURVE)())
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def certificate_request(key: bytes) -> bytes:
    """Builds a PEM certificate signing request for `key`. The signer decides the subject name."""
    private = load_pem_private_key(key, password=None)
    if not isinstance(private, ec.EllipticCurvePrivateKey):
        raise DwError("context.key_kind", "the operator's key is not a P-256 key", hint="create a new key")
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "dwctl")])
    request = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(private, hashes.SHA256())
    return request.public_bytes(Encoding.PEM)


def _write(path: Path, content: bytes) -> None:
    try:
        write_atomically(path, content.decode(), mode=0o600)
    except OSError as error:
        raise StorageFailed(
            "context.unwritable",
            f"cannot write {path}: {error.strerror}",
            hint="run dwctl as the owner of the directory",
        ) from error


def _get_attempt_marker_path(cluster: ClusterContext) -> Path:
    """Returns the path of the marker file whose modification time records the last renewal attempt."""
    return cluster.certificate.with_name(f".{cluster.certificate.name}.renewal")


def _has_failed_recently(cluster: ClusterContext) -> bool:
    """Returns whether a renewal failed recently. A timestamp in the future is ignored."""
    try:
        return 0 <= time.time() - _get_attempt_marker_path(cluster).stat().st_mtime < RETRY_SECONDS
    except OSError:
        return False


def _record_attempt(cluster: ClusterContext) -> None:
    """Records a renewal attempt in a marker file next to the certificate.

    Raises OSError if that directory is read-only. The caller then skips the renewal, because it could not save the new
    certificate.
    """
    write_atomically(_get_attempt_marker_path(cluster), "")
