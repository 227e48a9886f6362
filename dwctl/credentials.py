"""Loads the operator's certificate, key and trusted certificate authorities, and validates them before connecting.

grpc aborts the process on an unreadable PEM file, and reports every other problem as an unreachable node. This module
therefore checks all that it can without a connection, so that the error names the real cause. dwctl then exits with
code 2 for invalid files, and 7 for a certificate that no node would accept.
"""

import os
import re
import time
from dataclasses import field
from datetime import datetime
from pathlib import Path

lazy from cryptography import x509
lazy from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
lazy from cryptography.hazmat.primitives.asymmetric import ec
lazy from cryptography.hazmat.primitives.serialization import load_pem_private_key

from dwctl.context import ClusterContext
from dwctl.tables import format_utc
from dwd.base.errors import DwError, InvalidArgument, PermissionDenied, Unauthenticated
from dwd.base.escaping import quote_for_shell
from dwd.base.frozen import frozen
from dwd.base.key_modes import FIXED_MODES_HINT, is_exposed
from dwd.base.user_files import read_keys

ANEW = "get a new certificate: run `dwctl operator add NAME --out DIR` as an admin, or `dwd operator-issue` on a node"
CLOCK = "if the time shown is wrong, correct this machine's clock"
_IDENTITY = re.compile(r"spiffe://([0-9a-f]{32})/([a-z]+)/([^/]+)")


@frozen
class Credentials:
    """An operator's client credentials in PEM.

    The private key never appears in a repr. The operator's role is not included, because the cluster stores roles.
    """

    cluster_id: str
    name: str
    begins_unix_ms: int
    ends_unix_ms: int
    is_of_present_authority: bool
    """Whether the cluster's current certificate authority (CA) issued the certificate.

    If not, the CA is being replaced, and nodes will soon refuse the certificate.
    """
    authority: bytes
    certificate: bytes
    key: bytes = field(repr=False)

    def seconds_left(self, now_ms: int) -> float:
        return (self.ends_unix_ms - now_ms) / 1000

    def needs_renewal(self, now_ms: int) -> bool:
        """Returns whether to renew: two thirds of the lifetime have passed, or the authority was replaced."""
        past = (now_ms - self.begins_unix_ms) * 3 >= (self.ends_unix_ms - self.begins_unix_ms) * 2
        return past or not self.is_of_present_authority


def now_unix_ms() -> int:
    return int(time.time() * 1000)


def load_credentials(context: ClusterContext) -> Credentials:
    """Returns the operator's credentials once they have passed every local check.

    Raises InvalidArgument (missing, empty or damaged file), PermissionDenied (a key that others can read),
    Unauthenticated (mismatched, from another cluster, expired, not yet valid).
    """
    credentials = read_credentials(context)
    check_dates(credentials, now_unix_ms())
    return credentials


def read_credentials(context: ClusterContext) -> Credentials:
    """Reads and validates the credentials, except for their validity period.

    Raises the same errors as `load_credentials` for all other problems.
    """
    if context.token is not None:
        raise InvalidArgument(
            "context.no_certificate",
            "this context uses a token and has no certificate",
            hint="switch to an operator's context; see `dwctl context list`",
        )
    authority_pem, certificate_pem = _read(context.authority), _read(context.certificate)
    key_pem = _read(context.key, private=True)
    authorities = _parse_certificates(context.authority, authority_pem)
    certificate = _parse_certificates(context.certificate, certificate_pem)[0]
    key = _parse_private_key(context.key, key_pem)
    if not isinstance(key, ec.EllipticCurvePrivateKey) or key.public_key() != certificate.public_key():
        raise Unauthenticated(
            "context.key_mismatch",
            f"the private key {context.key} does not match the certificate {context.certificate}",
            hint=f"restore the matching key and certificate, or {ANEW}",
        )
    issuer = _find_issuer(certificate, authorities)
    cluster, name = identity_of(certificate, "operator") or ("", "")
    if issuer is None:
        raise Unauthenticated(
            "context.wrong_authority",
            f"{context.certificate} was not issued by the CA in {context.authority}: it belongs to "
            + (f"cluster {cluster}" if cluster and cluster not in _join_subjects(authorities) else "another CA"),
            hint=f"use the certificate that belongs to this context, or {ANEW}",
        )
    if not name:
        raise Unauthenticated(
            "context.not_an_operator",
            f"{context.certificate} is not an operator certificate",
            hint=f"use the certificate that belongs to this context, or {ANEW}",
        )
    return Credentials(
        cluster_id=cluster,
        name=name,
        begins_unix_ms=_to_unix_ms(certificate.not_valid_before_utc),
        ends_unix_ms=min(_to_unix_ms(certificate.not_valid_after_utc), _to_unix_ms(issuer.not_valid_after_utc)),
        is_of_present_authority=issuer == authorities[0],
        authority=authority_pem,
        certificate=certificate_pem,
        key=key_pem,
    )


def read_authority(path: Path) -> bytes:
    """Returns the certificates (PEM) in the file. Raises InvalidArgument."""
    content = _read(path)
    _parse_certificates(path, content)
    return content


def read_token(path: Path) -> str:
    """Reads an API token from a file.

    Raises InvalidArgument if the file is unreadable or holds no token, and PermissionDenied if other users can read the
    file.
    """
    token = _read(path, private=True).decode().strip()
    if not re.fullmatch(r"dwt_[a-z2-7]+_[A-Za-z0-9]+", token):
        raise InvalidArgument(
            "context.no_token",
            "this is not a valid token secret",
            hint="run `dwctl context login` with the secret that `dwctl token create` printed",
        )
    return token


def check_dates(credentials: Credentials, now_ms: int) -> None:
    """Raises Unauthenticated unless the certificate is valid now, by this machine's clock."""
    if now_ms >= credentials.ends_unix_ms:
        raise Unauthenticated(
            "context.certificate_expired",
            f"the certificate of operator {credentials.name} expired at {format_utc(credentials.ends_unix_ms)}; "
            f"it is now {format_utc(now_ms)}",
            hint=f"{ANEW}; {CLOCK}",
        )
    if now_ms < credentials.begins_unix_ms:
        raise Unauthenticated(
            "context.certificate_not_yet_valid",
            f"the certificate of operator {credentials.name} "
            f"is not valid before {format_utc(credentials.begins_unix_ms)}; "
            f"it is now {format_utc(now_ms)}",
            hint="correct this machine's clock, which is probably behind",
        )


def identity_of(certificate: x509.Certificate, kind: str) -> tuple[str, str] | None:
    """Returns the cluster ID and the holder's name from a dwd certificate, or None for any other certificate.

    `kind` is the expected type of holder, such as "operator". A certificate of another type also gives None.
    """
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound, ValueError:
        return None
    uris = names.get_values_for_type(x509.UniformResourceIdentifier)
    match = _IDENTITY.fullmatch(uris[0]) if len(uris) == 1 else None
    return (match.group(1), match.group(3)) if match is not None and match.group(2) == kind else None


def is_issued_by(certificate: x509.Certificate, authority_pem: bytes) -> bool:
    """Returns whether one of the authorities in `authority_pem` signed the certificate."""
    return _find_issuer(certificate, x509.load_pem_x509_certificates(authority_pem)) is not None


def _find_issuer(certificate: x509.Certificate, authorities: list[x509.Certificate]) -> x509.Certificate | None:
    for authority in authorities:
        try:
            certificate.verify_directly_issued_by(authority)
        except ValueError, TypeError, InvalidSignature:
            continue
        return authority
    return None


def _join_subjects(authorities: list[x509.Certificate]) -> str:
    return " ".join(authority.subject.rfc4514_string() for authority in authorities)


def _to_unix_ms(moment: datetime) -> int:
    return int(moment.timestamp() * 1000)


def _parse_certificates(path: Path, content: bytes) -> list[x509.Certificate]:
    try:
        certificates = x509.load_pem_x509_certificates(content)
    except ValueError as error:
        raise _make_malformed_error(path, content, "certificate") from error
    if not certificates:
        raise _make_malformed_error(path, content, "certificate")
    return certificates


def _parse_private_key(path: Path, content: bytes) -> object:
    try:
        return load_pem_private_key(content, password=None)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise _make_malformed_error(path, content, "private key") from error


def _make_malformed_error(path: Path, content: bytes, what: str) -> DwError:
    if not content.strip():
        problem = "is empty"
    elif b"-----BEGIN" in content and b"-----END" not in content:
        problem = f"is truncated: the end of the {what} is missing"
    else:
        problem = f"contains no valid PEM {what}"
    return InvalidArgument(
        "context.file_damaged", f"{path} {problem}", hint=f"restore the file from a copy, or {ANEW}", path=str(path)
    )


def _read(path: Path, *, private: bool = False) -> bytes:
    try:
        content, mode = read_keys(path), path.stat().st_mode
    except OSError as error:
        raise InvalidArgument(
            "context.file_missing",
            f"cannot read {path}: {error.strerror}",
            hint="run `dwctl context list` to see where the files are, and run dwctl as the user who owns them",
        ) from error
    if is_exposed(mode, os.environ) and (private or b"PRIVATE KEY-----" in content):
        raise PermissionDenied(
            "context.key_readable",
            f"{path} is readable by other users (mode {mode & 0o777:o}), who could use it to act as this operator",
            hint=(
                f"run chmod 600 {quote_for_shell(path)}; "
                f"if others may have read it, revoke this operator and add it again; {FIXED_MODES_HINT}"
            ),
        )
    return content
