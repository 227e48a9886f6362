"""Defines which cryptographic algorithms and TLS versions dwd may use, and how old its keys may get.

The code that makes keys and TLS contexts takes its values from here. A test reads all source files of dwd and dwctl. It
fails if a file uses an algorithm that ALGORITHMS does not allow in that file.

Source: NIST SP 800-57 part 1 (sizes and lifetimes of keys), SP 800-52 (TLS), SP 800-140C and D (what FIPS approves).
"""

from enum import StrEnum

from dwd.base.frozen import frozen

TLS_VERSION_MIN = "1.2"
TLS_SUITES = "@SECLEVEL=2:ECDHE+AESGCM:ECDHE+CHACHA20"
"""The TLS 1.2 suites in OpenSSL's syntax. All TLS 1.3 suites are comparable. Level 2 rejects RSA below 2,048 bits."""
CURVE = "SECP256R1"
"""The curve for the keys of nodes, operators and the CA."""
SYMMETRIC_KEY_BYTES = 32


class KeyKind(StrEnum):
    KEYRING = "keyring"
    ACCESS_KEY = "access key"
    CERTIFICATE = "certificate"


AGE_DAYS_MAX = {KeyKind.KEYRING: 730, KeyKind.ACCESS_KEY: 365, KeyKind.CERTIFICATE: 398}
"""The maximum age of each kind of key. For a certificate, it limits the validity period."""


class Library(StrEnum):
    """A library that brings its own cryptographic code into the process."""

    OPENSSL = "Python's OpenSSL"
    CRYPTOGRAPHY = "cryptography"
    GRPC = "gRPC"
    PYTHON = "Python's own hashes"


@frozen
class Algorithm:
    name: str
    use: str
    libraries: tuple[Library, ...]
    approved: bool
    """Whether FIPS 140-3 approves the algorithm. That does not mean that its implementation is validated."""
    protects: bool = True
    """Whether security depends on it. If not, it serves only for identifiers or checksums."""
    spelled: tuple[str, ...] = ()
    """The lowercase identifiers by which Python code refers to the algorithm."""
    only_in: tuple[str, ...] = ()
    """For an algorithm with `protects=False`: the modules that may still use it for security, as an exception."""


_OPENSSL, _CRYPTOGRAPHY = (Library.OPENSSL,), (Library.CRYPTOGRAPHY,)
ALGORITHMS = (
    Algorithm(
        name="AES-GCM",
        use="objects, keys and backups at rest",
        libraries=_CRYPTOGRAPHY,
        approved=True,
        spelled=("aesgcm", "aes_128_gcm", "aes_256_gcm"),
    ),
    Algorithm(
        name="SHA-256, HMAC, HKDF",
        use="request signatures, the audit chain, derived keys",
        libraries=_OPENSSL + _CRYPTOGRAPHY,
        approved=True,
        spelled=("sha256", "hkdf", "hkdf_sha256"),
    ),
    Algorithm(
        name="PBKDF2 with SHA-256",
        use="SCRAM authentication of PostgreSQL clients, bodies of `mc admin`",
        libraries=_OPENSSL,
        approved=True,
        spelled=("pbkdf2_hmac",),
    ),
    Algorithm(
        name="Argon2id, ChaCha20-Poly1305",
        use="bodies of `mc admin`, as its protocol requires",
        libraries=_CRYPTOGRAPHY,
        approved=False,
        spelled=("argon2id", "chacha20poly1305"),
    ),
    Algorithm(
        name="SHA-384, SHA-512",
        use="third-party timestamps and signatures",
        libraries=_OPENSSL + _CRYPTOGRAPHY,
        approved=True,
        spelled=("sha384", "sha512"),
    ),
    Algorithm(
        name="ECDSA P-256", use="certificates", libraries=_CRYPTOGRAPHY, approved=True, spelled=("ec", CURVE.lower())
    ),
    Algorithm(
        name="Ed25519",
        use="signatures of the audit log, reports, backups and releases",
        libraries=_CRYPTOGRAPHY,
        approved=True,
        spelled=("ed25519privatekey", "ed25519publickey"),
    ),
    Algorithm(
        name="X25519, HPKE",
        use="keys encrypted for a node or for a backup's owner",
        libraries=_CRYPTOGRAPHY,
        approved=False,
        spelled=("x25519", "x25519privatekey", "x25519publickey", "hpke"),
    ),
    Algorithm(
        name="TLS with AES-GCM",
        use="every connection",
        libraries=(Library.OPENSSL, Library.GRPC),
        approved=True,
    ),
    Algorithm(
        name="TLS with ChaCha20",
        use="peers that prefer it",
        libraries=(Library.OPENSSL, Library.GRPC),
        approved=False,
    ),
    Algorithm(
        name="SHA-1",
        use="an S3 checksum; with HMAC, TOTP and Signature Version 2 where it is accepted",
        libraries=_OPENSSL + _CRYPTOGRAPHY,
        approved=False,
        protects=False,
        spelled=("sha1", "totp"),
        only_in=(
            "dwd.api.s3.core.sigv2",
            "dwd.api.s3.core.post_policy",
            "dwd.features.compliance.enforcement.core.totp",
        ),
    ),
    Algorithm(
        name="MD5",
        use="ETags and Content-MD5, as S3 requires",
        libraries=(Library.OPENSSL, Library.PYTHON),
        approved=False,
        protects=False,
        spelled=("md5",),
    ),
    Algorithm(
        name="BLAKE2b, SHAKE",
        use="placement and comparison of replicas",
        libraries=(Library.PYTHON, Library.OPENSSL),
        approved=False,
        protects=False,
        spelled=("blake2b", "shake_128"),
    ),
)
