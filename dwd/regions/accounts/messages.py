"""What regions say to each other about accounts."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import ClassVar

from dwd.base.ids import Stamp
from dwd.meta.core.control.replication.commands import Account
from dwd.regions.membership.ports import Ask, Audience


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferedAccount:
    """An account, with the secret where it is that of an access key. The receiver seals it with its own keyring."""

    account: Account
    secret: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class AccountsDigest:
    """The digest of all accounts of a region."""

    digest: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferAccounts(Ask[AccountsDigest]):
    """Asks a region to merge accounts. Without any it asks for the digest alone."""

    audience: ClassVar[Audience] = Audience.STALE
    accounts: tuple[OfferedAccount, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class AccountsPage:
    """Accounts up to the position `until`."""

    accounts: tuple[OfferedAccount, ...]
    until: Stamp
    more: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class AskAccounts(Ask[AccountsPage]):
    """Asks a region for a page of its accounts, as `ListAccounts` does."""

    after: Stamp
    revoked: bool
