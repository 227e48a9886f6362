"""The port through which STS and the console sign in the people of an LDAP directory."""

from collections.abc import Callable
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.api_tokens import SINGLE_SIGN_ON
from dwd.meta.core.control.iam.entities import LDAP_KEY, LDAP_LOGIN, LDAP_SUSPENDED, Entity
from dwd.meta.core.control.rows import ApiTokenRow, TokenRole
from dwd.meta.replicated import release_1_4
from dwd.meta.replicated.records import DEFAULT, RecordKind, ReplicatedRecords
from dwd.meta.view import ControlView
from dwd.net.keys.keyring import Keyring
from dwd.objects.iam.sessions import Issued, SessionRequest

NO_DIRECTORY = "no directory is configured"
SIGN_ON_NAME = "_ldap"
SIGN_ON_PREFIX = f"{SINGLE_SIGN_ON}{SIGN_ON_NAME}/"
"""Starts `created_by` in the tokens of operators from the directory. No OIDC provider can have this name."""


@frozen
class StoredDirectory:
    """The connection to the directory. The record's secret is the lookup account's password."""

    settings: str
    """The JSON of `dwd.features.ldap.settings.LdapSettings`."""


DIRECTORY = RecordKind(name="ldap.directory", shape=StoredDirectory, former=release_1_4.DirectoryKey())


@frozen
class Origin:
    version: int
    """The active version at which the directory was connected."""


ORIGIN = RecordKind(name="ldap.origin", shape=Origin)
"""A directory from release 1.4 has none, also after a restore or in a new region, and keeps its stricter defaults."""


@frozen
class Person:
    """Somebody whose password the directory has accepted."""

    user: str
    """The name of the dwd user, which derives from entryUUID or objectGUID."""
    login: str
    has_s3_access: bool
    operator_role: TokenRole | None

    @property
    def operator(self) -> str:
        """The identity under which the person acts as an operator."""
        return SIGN_ON_PREFIX + self.user


class Directory(Protocol):
    def is_configured(self) -> bool: ...

    async def authenticate(self, name: str, password: str, address: str) -> Person:
        """Checks a password, and creates or updates the person's user.

        Raises PermissionDenied, Busy after too many failures, and Unavailable if no server answers.
        """
        ...

    async def issue_session(self, person: Person, request: SessionRequest | None = None) -> Issued:
        """Issues temporary S3 credentials. Raises PermissionDenied and InvalidArgument."""
        ...

    async def issue_operator_token(self, person: Person) -> tuple[ApiTokenRow, str]:
        """Issues a single sign-on token, and returns its record and secret. Raises PermissionDenied."""
        ...


def has_directory(view: ControlView) -> bool:
    return view.access_key(LDAP_KEY).key is not None or DIRECTORY.find(view, DEFAULT) is not None


async def store_directory(
    meta: MetaClient, clock: Clock, ring: Keyring, settings: str, password: str, check: Callable[[], None] | None = None
) -> None:
    """Stores the settings and the lookup password in all regions. Both take effect in one step.

    `check` may raise to refuse the write. Nobody else writes between the two.
    """
    await release_1_4.write_directory_key(meta, ring, settings, password, clock.monotonic() + CALL_SECONDS, check)
    records = ReplicatedRecords(DIRECTORY, meta=meta, clock=clock, ring=ring)
    await records.put(DEFAULT, StoredDirectory(settings=settings), secret=password.encode())


async def remove_directory(meta: MetaClient, clock: Clock) -> None:
    await release_1_4.delete_directory_key(meta, clock.monotonic() + CALL_SECONDS)
    await ReplicatedRecords(DIRECTORY, meta=meta, clock=clock).remove(DEFAULT)


def explain_suspension(view: ControlView, user: str) -> str:
    """Returns why the directory bars the user, or an empty string. It reads only the local replica."""
    attributes = view.iam_attributes(Entity.USER, user)
    if LDAP_LOGIN in attributes and not has_directory(view):
        return NO_DIRECTORY
    return attributes.get(LDAP_SUSPENDED, "")
