"""The certificate that clients of a listener get during and after a renewal."""

import asyncio
import ssl
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from dwd.base.errors import InvalidArgument
from dwd.net.http.limiter import ConnectionLimiter, ConnectionLimits
from dwd.net.http.listener import Listener
from dwd.net.http.reloading_tls import ReloadingTls, SavedCertificates
from dwd.net.keys.keyring import decode_keyring, new_keyring
from dwd.runtime.clock import SystemClock
from dwd.runtime.private_files import write_private


def make_pair(key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey) -> tuple[bytes, bytes]:
    name, day = x509.Name.from_rfc4514_string("CN=test"), datetime(2030, 1, 1, tzinfo=UTC)
    certificate = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day).sign(key, SHA256())
    return certificate.public_bytes(Encoding.PEM), key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


async def fetch_certificate(port: int) -> bytes:
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    client.set_alpn_protocols(["postgresql"])
    _, writer = await asyncio.open_connection("127.0.0.1", port, ssl=client)
    session = writer.get_extra_info("ssl_object")
    writer.close()
    await writer.wait_closed()
    assert session.selected_alpn_protocol() == "postgresql"
    return ssl.DER_cert_to_PEM_cert(session.getpeercert(binary_form=True)).encode()


async def test_old_certificate_is_served_and_reported_until_the_new_key_arrives(tmp_path: Path) -> None:
    old, same_type = (make_pair(ec.generate_private_key(ec.SECP256R1())) for _ in range(2))
    certificate, key, clock = tmp_path / "crt", tmp_path / "key", SystemClock()
    write_private(certificate, old[0])
    write_private(key, old[1])
    tls = ReloadingTls("sql", certificate, key)
    tls.context.set_alpn_protocols(["postgresql"])
    limiter = ConnectionLimiter("sql", ConnectionLimits(connections=50, per_address=50), clock)
    listener = Listener(limiter, lambda _: asyncio.Protocol(), clock=clock, tls=tls.context)
    port = await listener.start()
    for new in (same_type, make_pair(rsa.generate_private_key(65537, 2048))):
        write_private(certificate, new[0])
        for _ in range(2):
            with pytest.raises(InvalidArgument, match="previous certificate"):
                await tls.work()
        assert await fetch_certificate(port) == old[0]
        write_private(key, new[1])
        await tls.work()
        assert await fetch_certificate(port) == new[0] == tls.chain
        old = new
    await listener.close()


async def test_saved_certificate_replaces_only_the_mismatched_files_that_it_came_from(tmp_path: Path) -> None:
    old, new = (make_pair(ec.generate_private_key(ec.SECP256R1())) for _ in range(2))
    certificate, key, ring = tmp_path / "crt", tmp_path / "key", new_keyring()
    saved = SavedCertificates(directory=tmp_path, keyring=ring)
    write_private(certificate, old[0])
    write_private(key, old[1])
    running = ReloadingTls("s3", certificate, key, saved)
    await running.work()
    ring.replace_keys(ring.with_new_key().without_old_keys())
    await running.work()
    assert b"PRIVATE" not in (tmp_path / "tls-s3.sealed").read_bytes()
    for path in (certificate, tmp_path / "other"):
        write_private(path, new[0])
    saved = SavedCertificates(directory=tmp_path, keyring=decode_keyring(ring.encode()))
    restarted = ReloadingTls("s3", certificate, key, saved)
    assert restarted.chain == old[0]
    with pytest.raises(InvalidArgument, match="previous certificate"):
        await restarted.work()
    for files in ((tmp_path / "other", key), (certificate, tmp_path / "missing")):
        with pytest.raises(InvalidArgument, match="listener cannot use"):
            ReloadingTls("s3", *files, saved)
    write_private(key, new[1])
    await restarted.work()
    assert saved.load("s3", certificate) == new
