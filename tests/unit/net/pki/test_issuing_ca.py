"""A CA file may hold an issuing CA without its root."""

import ssl
from contextlib import suppress
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from dwd.net.http import tls

KEYS = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("root", "issuing", "sibling", "server")}


def issue(name: str, by: str) -> bytes:
    issuer, subject = (x509.Name.from_rfc4514_string(f"CN={text}") for text in (by, name))
    validity = datetime(2020, 1, 1, tzinfo=UTC), datetime(2120, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(issuer, subject, KEYS[name].public_key(), 1, *validity)
    builder = builder.add_extension(x509.BasicConstraints(ca=name != "server", path_length=None), critical=True)
    return builder.sign(KEYS[by], SHA256()).public_bytes(Encoding.PEM)


def shake_hands(trusted: str) -> None:
    context, there, back = tls.new_server_context(), ssl.MemoryBIO(), ssl.MemoryBIO()
    key = KEYS["server"].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    tls.load_chain_and_key(context, issue("server", "issuing") + issue("issuing", "root"), key)
    client = tls.new_client_context(issue(trusted, "root")).wrap_bio(back, there, server_hostname="server")
    for end in (client, context.wrap_bio(there, back, server_side=True)):
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    client.do_handshake()


def test_issuing_ca_is_trusted_only_for_what_it_has_signed() -> None:
    shake_hands("issuing")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands("sibling")
