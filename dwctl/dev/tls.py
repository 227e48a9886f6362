"""Creates the self-signed loopback certificate that a development cluster uses for S3 over TLS."""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from time import time
from typing import cast

lazy from cryptography import x509
lazy from cryptography.hazmat.primitives import hashes
lazy from cryptography.hazmat.primitives.asymmetric import ec
lazy from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from dwctl.files import write_atomically
from dwctl.renewal import new_key

LIFE = timedelta(days=825)
"""The lifetime of the certificate. Some clients reject certificates that are valid for longer."""


def ensure_s3_certificate(folder: DevFolder) -> None:
    """Creates the certificate if it is missing. Raises Conflict if daemons are running without it."""
    if folder.s3_certificate.exists():
        return
    processes.require_down(folder, "without TLS")
    key, certificate = create_self_signed_certificate("127.0.0.1")
    folder.s3_certificate.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(folder.s3_key, key, mode=0o600)
    write_atomically(folder.s3_certificate, certificate)


def create_self_signed_certificate(address: str) -> tuple[str, str]:
    """Returns a key and its certificate for localhost and an IP address, both in PEM."""
    private = new_key()
    key = cast("ec.EllipticCurvePrivateKey", load_pem_private_key(private, password=None))
    now = datetime.fromtimestamp(time(), UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "dwd development cluster")])
    hosts = [x509.DNSName("localhost"), x509.IPAddress(ip_address(address))]
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(hours=1))
        .not_valid_after(now + LIFE)
        .add_extension(x509.SubjectAlternativeName(hosts), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    return private.decode(), certificate.public_bytes(Encoding.PEM).decode()
