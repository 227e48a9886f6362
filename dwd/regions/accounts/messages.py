"""The messages that replicate accounts (users, access keys and buckets) between regions."""

from dataclasses import field
from typing import ClassVar

from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.meta.core.control.replication.commands import Account
from dwd.regions.membership.ports import Ask, Audience

RECORD_SECRET_ENCODING = "latin-1"  # noqa: S105 - it turns any bytes into text and back


@frozen
class OfferedAccount:
    """A user, access key or bucket that is sent to another region.

    An access key or a replicated record comes with its secret, which the receiver encrypts with its own keyring.
    """

    account: Account
    secret: str = field(default="", repr=False)


@frozen
class AccountsDigest:
    """The digest of all accounts of a region."""

    digest: bytes


@frozen
class OfferAccounts(Ask[AccountsDigest]):
    """Asks a region to merge accounts and return its digest. An empty offer only requests the digest."""

    audience: ClassVar[Audience] = Audience.STALE
    accounts: tuple[OfferedAccount, ...] = ()


@frozen
class AccountsPage:
    """A page of accounts that ends at the cursor position `until`."""

    accounts: tuple[OfferedAccount, ...]
    until: Stamp
    more: bool


@frozen
class AskAccounts(Ask[AccountsPage]):
    """Asks a region for a page of its accounts, as `ListAccounts` does."""

    after: Stamp
    revoked: bool


@frozen
class KeyState:
    """The state of a named encryption key, without the key material."""

    name: str
    enabled: bool = True
    in_vault: bool = False


@frozen
class KeyStates:
    """A region's named encryption keys.

    `shared` says that the region replicates keys. Every region does, but release 1.5 still reads the field.
    """

    keys: tuple[KeyState, ...] = ()
    shared: bool = False

    def find(self, name: str) -> KeyState | None:
        return next((key for key in self.keys if key.name == name), None)


@frozen
class AskKeyStates(Ask[KeyStates]):
    """Asks a region for the states of its named keys."""

    audience: ClassVar[Audience] = Audience.STALE


def describe_difference(key: KeyState, other: KeyState | None) -> tuple[str, str] | None:
    """Describes how another region's key differs from `key`, or returns None if there is nothing to fix.

    The result is the problem, and the command to run in the other region.
    """
    if key.in_vault and not (other and other.in_vault):
        problem = "is not protected by Vault" if other else "is missing"
        return problem, f"dwctl keyring vault {key.name} ADDRESS --key MOUNT/NAME --secret-file FILE"
    if other is None:
        return "is missing", f"dwctl keyring create {key.name}"
    if other.enabled == key.enabled:
        return None
    if key.enabled:
        return "is still disabled", f"dwctl keyring enable {key.name}"
    return "is still enabled", f"dwctl keyring disable {key.name}"
