"""Stores certificates for the S3 listener, with their keys sealed. A setting chooses the one that nodes serve.

All regions receive a stored certificate, but each has its own setting.
"""

from cryptography import x509

from dwd.base import gates
from dwd.base.frozen import frozen
from dwd.meta.replicated.records import RecordKind
from dwd.meta.view import ControlView

CERTIFICATE_ID = "tls.s3_certificate_id"


@frozen
class S3Certificate:
    """A certificate chain in PEM. The record's name is the ID, and its secret is the private key."""

    chain: str


S3_CERTIFICATES = RecordKind(name="tls.s3_certificate", shape=S3Certificate, since=gates.NODE_SETTINGS)


def find_certificate(view: ControlView, name: str) -> x509.Certificate | None:
    """Returns the server's certificate of the chain with this ID."""
    stored = S3_CERTIFICATES.find(view, name) if name else None
    return x509.load_pem_x509_certificate(stored.chain.encode()) if stored else None
