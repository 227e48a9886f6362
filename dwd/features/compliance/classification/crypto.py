"""Checks key ages against the cryptography policy, and describes this process's crypto libraries."""

import platform
import ssl
from collections.abc import Callable, Iterator

from dwd.base.clock import Clock
from dwd.base.crypto_policy import AGE_DAYS_MAX, KeyKind, Library
from dwd.base.errors import PermissionDenied
from dwd.base.formats.compliance import Framework
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.units import DAY_MS
from dwd.cluster.keyring_rotation import rotated_unix_ms
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.net.keys.fips import Provider
from dwd.net.middleware.request import Interface, Request
from dwd.net.pki.renewal import Life
from dwd.objects.iam.child_keys import find_parent

KEY_TOO_OLD = "crypto.key_too_old"
_WITH_KEYS = frozenset({Interface.S3, Interface.POSTGRES, Interface.CONSOLE})
RENEWALS = {
    KeyKind.KEYRING: "run `dwctl keyring rotate`",
    KeyKind.ACCESS_KEY: "create a new key with `dwctl key create`, and delete the old one",
    KeyKind.CERTIFICATE: "shorten the lifetimes under [identity] in dwd.toml, and renew the certificate",
}


@frozen
class Age:
    """The age of the keyring or of an access key, or the validity period of a certificate."""

    kind: KeyKind
    name: str
    days: int

    @property
    def is_too_old(self) -> bool:
        return self.days > AGE_DAYS_MAX[self.kind]


@frozen
class LibraryFacts:
    library: Library
    version: str
    serves: str
    in_provider: bool = False
    """Whether this library's operations run in OpenSSL's FIPS provider."""


class KeyAges:
    """Computes key ages from this node's copy of the cluster-wide state.

    `certificate` returns the validity period of the node's certificate.
    """

    def __init__(self, meta: MetaClient, clock: Clock, certificate: Callable[[], Life]) -> None:
        self._meta, self._clock, self._certificate = meta, clock, certificate

    def iter_oldest_ages(self) -> Iterator[Age]:
        """Yields the ages of the keyring and of the oldest working access key.

        Then yields the lifetime of this node's certificate, and the longest remaining validity of an operator's
        certificate.
        """
        view, now = self._meta.view, self._clock.unix_ms()
        if (cluster := view.topology().cluster) is not None:
            since = rotated_unix_ms(self._meta, self._clock) or stamp_ms(cluster.created)
            yield Age(kind=KeyKind.KEYRING, name=f"version {cluster.keyring_version}", days=(now - since) // DAY_MS)
        if (key := view.oldest_access_key()) is not None:
            yield _age_of(key, now)
        yield self.of_certificate()
        operators = [operator for operator in view.operators().operators if operator.standing is Standing.ENABLED]
        if last := max(operators, key=lambda operator: operator.expires_unix_ms, default=None):
            days = max(0, last.expires_unix_ms - now) // DAY_MS
            yield Age(kind=KeyKind.CERTIFICATE, name=f"of operator {last.name}", days=days)

    def of_certificate(self) -> Age:
        """Returns the total lifetime of this node's certificate."""
        life = self._certificate()
        return Age(kind=KeyKind.CERTIFICATE, name="of a node", days=(life.ends_unix_ms - life.begins_unix_ms) // DAY_MS)

    def check(self, request: Request) -> None:
        """Rejects a request whose access key is too old, where ISO 27001 is enabled."""
        if request.door in _WITH_KEYS and request.credential:
            view = self._meta.view
            key = view.access_key(request.credential).key
            if key is not None and (parent := find_parent(view, key.access_key)):  # a key must not renew itself
                key = view.access_key(parent).key
            if key is not None:
                self.check_key_age(key, request.bucket)

    def check_key_age(self, key: AccessKeyRow, bucket: str) -> None:
        """Raises PermissionDenied crypto.key_too_old if the key is too old and ISO 27001 applies to the bucket."""
        days = AGE_DAYS_MAX[KeyKind.ACCESS_KEY]
        if (self._clock.unix_ms() - stamp_ms(key.created)) // DAY_MS <= days:
            return
        if Framework.ISO27001 in enabled_frameworks(self._meta.view.topology(), bucket):
            message = f"this access key is older than the {days} days that the cryptography policy allows"
            raise PermissionDenied(KEY_TOO_OLD, message, hint=RENEWALS[KeyKind.ACCESS_KEY])


def describe_libraries(provider: Provider | None) -> tuple[LibraryFacts, ...]:
    """Describes the crypto libraries of this process.

    `provider` is the FIPS provider of Python's OpenSSL. Whether the other libraries use it cannot be detected.
    """
    import cryptography  # noqa: PLC0415 - only this verb needs their versions
    import grpc  # noqa: PLC0415
    from cryptography.hazmat.backends.openssl import backend  # noqa: PLC0415

    return (
        LibraryFacts(
            library=Library.OPENSSL,
            version=ssl.OPENSSL_VERSION,
            serves="TLS for S3, REST and outbound requests; SHA-256 and HMAC",
            in_provider=provider is not None and not provider.passed_by,
        ),
        LibraryFacts(
            library=Library.CRYPTOGRAPHY,
            version=f"{cryptography.__version__} with {backend.openssl_version_text()}",
            serves="encryption at rest, certificates, signatures",
        ),
        LibraryFacts(
            library=Library.GRPC,
            version=f"{grpc.__version__}, whose wheels bundle BoringSSL",
            serves="TLS between nodes, regions and dwctl",
        ),
        LibraryFacts(
            library=Library.PYTHON,
            version=platform.python_version(),
            serves="BLAKE2b; MD5 for ETags if OpenSSL does not provide it",
        ),
    )


def _age_of(key: AccessKeyRow, now_unix_ms: int) -> Age:
    return Age(kind=KeyKind.ACCESS_KEY, name=key.access_key, days=(now_unix_ms - stamp_ms(key.created)) // DAY_MS)
