"""Encodes and decodes join tokens, the short-lived strings that let a machine join the cluster.

    "dwd1." + base64url, unpadded, of
    [16 cluster id][8 expiry, Unix ms][1 count] count x [1 length][address]
    [2 length][authority certificate, DER][2 length][join certificate, DER][32 private scalar][4 CRC32C of it all]

The token lets even the first call use mutual TLS. It holds the cluster's CA certificate, with which the joining
machine verifies the server, and a short-lived client certificate of kind `join`.
Hazard: whoever has the token can join until it expires. It is a secret: shown once, never logged.
"""

import base64
import binascii
import re
import struct
from dataclasses import field

import google_crc32c
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId
from dwd.base.units import format_duration
from dwd.net.pki.credentials import CURVE, Credential, certificate_pem, load_private_key, private_key_pem
from dwd.net.pki.peers import PeerKind, load_certificate, parse_identity

PREFIX = "dwd1."
ADDRESSES_MAX = 16
TOKEN_CHARS_MAX = 16_384

_SCALAR_BYTES = 32
_FIXED = struct.Struct(">16sQB")
_LENGTH = struct.Struct(">H")
_CHECKSUM = struct.Struct(">I")
_ANY_PREFIX = re.compile(r"dwd(\d+)\.")


@frozen
class JoinToken:
    """A decoded join token: the gRPC addresses (host:port) of nodes to contact, and a join certificate with its key."""

    addresses: tuple[str, ...]
    expires_unix_ms: int
    credential: Credential = field(repr=False)

    @property
    def cluster_id(self) -> ClusterId:
        return self.credential.cluster_id


def encode_token(credential: Credential, addresses: tuple[str, ...]) -> str:
    """Returns the token as text. Raises InvalidArgument for no or too many addresses."""
    if not 1 <= len(addresses) <= ADDRESSES_MAX or any(not 1 <= len(a.encode()) <= 255 for a in addresses):
        raise InvalidArgument("token.addresses", f"a join token must contain 1 to {ADDRESSES_MAX} addresses")
    peer = parse_identity(credential.certificate, credential.cluster_id)
    scalar = load_private_key(credential.key).private_numbers().private_value
    parts = [_FIXED.pack(bytes.fromhex(credential.cluster_id), peer.expires_unix_ms, len(addresses))]
    for address in addresses:
        content = address.encode()
        parts += (bytes([len(content)]), content)
    for certificate in (credential.authority, credential.certificate):
        der = load_certificate(certificate).public_bytes(serialization.Encoding.DER)
        parts += (_LENGTH.pack(len(der)), der)
    parts.append(scalar.to_bytes(_SCALAR_BYTES, "big"))
    payload = b"".join(parts)
    payload += _CHECKSUM.pack(google_crc32c.value(payload))
    return PREFIX + base64.urlsafe_b64encode(payload).rstrip(b"=").decode()


def decode_token(text: str, *, clock: Clock) -> JoinToken:
    """Parses a token. Raises InvalidArgument if it is malformed, damaged, expired or of another version."""
    token = _parse(_decode_payload("".join(text.split())))
    late_seconds = (clock.unix_ms() - token.expires_unix_ms) / 1000
    if late_seconds >= 0:
        raise InvalidArgument(
            "token.expired",
            f"the join token expired {format_duration(late_seconds)} ago according to this machine's clock",
            hint="create a new one with `dwctl node join-token`, or correct this machine's clock if it is wrong",
        )
    return token


def cluster_of_token(text: str) -> ClusterId:
    """Returns the cluster ID in a join token, even an expired one.

    Raises InvalidArgument if the token is malformed, damaged or of another version.
    """
    return _parse(_decode_payload("".join(text.split()))).cluster_id


def _decode_payload(text: str) -> bytes:
    match = _ANY_PREFIX.match(text)
    if match is None or len(text) > TOKEN_CHARS_MAX:
        raise InvalidArgument(
            "token.malformed", "this is not a join token", hint=f"a join token starts with {PREFIX!r}"
        )
    if match.group() != PREFIX:
        raise InvalidArgument(
            "token.version",
            f"the join token has version {match.group(1)[:8]}, but this dwd supports version 1",
            hint="run the same version of dwd on all nodes",
        )
    body = text[len(PREFIX) :]
    try:
        content = base64.b64decode(body + "=" * (-len(body) % 4), altchars=b"-_", validate=True)
    except binascii.Error as error:
        raise _damaged_token_error() from error
    payload, checksum = content[: -_CHECKSUM.size], content[-_CHECKSUM.size :]
    if len(content) <= _CHECKSUM.size or _CHECKSUM.unpack(checksum)[0] != google_crc32c.value(payload):
        raise _damaged_token_error()
    return payload


def _parse(payload: bytes) -> JoinToken:
    try:
        cluster, expires, count = _FIXED.unpack_from(payload)
        offset = _FIXED.size
        addresses = []
        for _ in range(count):
            length = payload[offset]
            addresses.append(payload[offset + 1 : offset + 1 + length].decode())
            offset += 1 + length
        certificates = []
        for _ in range(2):
            (length,) = _LENGTH.unpack_from(payload, offset)
            offset += _LENGTH.size
            certificates.append(certificate_pem(load_certificate(payload[offset : offset + length])))
            offset += length
        key = ec.derive_private_key(int.from_bytes(payload[offset:], "big"), CURVE())
    except (struct.error, IndexError, ValueError) as error:
        raise _damaged_token_error() from error
    cluster_id = ClusterId(cluster.hex())
    if parse_identity(certificates[1], cluster_id).kind is not PeerKind.JOIN:
        raise InvalidArgument("token.malformed", "the token's certificate is not a join certificate")
    credential = Credential(
        cluster_id=cluster_id, authority=certificates[0], certificate=certificates[1], key=private_key_pem(key)
    )
    return JoinToken(addresses=tuple(addresses), expires_unix_ms=expires, credential=credential)


def _damaged_token_error() -> InvalidArgument:
    return InvalidArgument(
        "token.damaged", "the join token is truncated or mistyped", hint="copy the whole token; it contains no spaces"
    )
