"""Stores the state of intrusion detection in the control Raft group, and reads accounts from there.

It uses these records:

    security.lockout/CREDENTIAL@CIDR   a `Lockout`
    security.allowed/TARGET            an `Allowance` (an allow-list entry)
    security.allowed-sql/TARGET        an `Allowance` that names the detector `sql_injection`
    security.familiar/ACCOUNT/         the account's `KnownNetworks`

Entries for `sql_injection` have their own record kind, because a daemon without SQL support would fail to parse them.
The slash after ACCOUNT keeps a prefix lookup from also matching longer account names.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.limits import CALL_SECONDS
from dwd.features.intrusion.core.detectors import Detector
from dwd.features.intrusion.core.directory import Credential, KnownNetworks
from dwd.features.intrusion.core.lockouts import GUESSERS_MAX, MISUSERS_MAX, Allowance, Lockout
from dwd.meta.client import MetaClient
from dwd.meta.core.control.iam.entities import GENERATION, Entity
from dwd.meta.core.control.queries import AccessKeyAnswer
from dwd.meta.core.control.records.commands import ListRecords, SetRecord, SetRecords
from dwd.meta.core.control.rows import AccessKeyRow, ApiTokenRow, Standing, TokenRole
from dwd.meta.core.control.state import Part
from dwd.meta.records import Records
from dwd.meta.versioned_cache import VersionedCache
from dwd.net.keys.access_keys import PURPOSE, decrypt_secret, is_generated_id, looks_generated
from dwd.net.keys.api_tokens import PREFIX as TOKEN_PREFIX
from dwd.net.keys.keyring import Keyring
from dwd.objects.iam.child_keys import find_parent, list_children

LOCKOUTS = "security.lockout/"
ALLOWED = ("security.allowed", "security.allowed-sql")
FAMILIAR = "security.familiar/"
ADMINS_MAX = 100
"""The most administrator credentials that are read.

They are read to make sure that the last administrator is never locked out. Omitting some is safe: at worst, an
administrator is mistaken for the last one and is not locked out.
"""
SWEPT_AT_ONCE = 8
"""Each write of known networks also checks this many accounts for expired records."""


class IntrusionStore:
    """Stores lockouts, allow-list entries and known networks, and looks up accounts as a `Directory`.

    Synchronous reads use this node's replica of the control group, and raise Unavailable while there is no such
    replica. Writes raise the errors of a Raft proposal.
    """

    def __init__(self, meta: MetaClient, clock: Clock, keyring: Callable[[], Keyring] | None = None) -> None:
        self._keyring = keyring
        self._meta, self._view, self._clock = meta, meta.view, clock
        self.allow_lists = tuple(Records(kind, Allowance, meta=meta, clock=clock) for kind in ALLOWED)
        self._admins: tuple[int, Sequence[AccessKeyAnswer], Sequence[ApiTokenRow]] = (-1, (), ())
        self._children = VersionedCache[list[str]]()
        self._swept = ""

    def lockouts(self) -> list[Lockout]:
        """Returns all stored lockouts, including expired ones."""
        return [_decode_lockout(row.body) for row in self._view.records(LOCKOUTS)]

    async def read_lockouts_with_quorum(self) -> list[Lockout]:
        """Returns all stored lockouts with a quorum read."""
        answer = await self._meta.read(ListRecords(prefix=LOCKOUTS), deadline=self._deadline())
        return [_decode_lockout(row.body) for row in answer.records]

    def allowances(self) -> list[Allowance]:
        entries = (record.value for records in self.allow_lists for record in records.read_local(self._view))
        return sorted(entries, key=lambda entry: entry.target)

    def allow_list_for(self, allowance: Allowance) -> Records[Allowance]:
        """Returns the allow-list in which this entry is stored."""
        plain, with_sql = self.allow_lists
        return with_sql if Detector.SQL_INJECTION in allowance.detectors else plain

    def familiar(self, who: str) -> KnownNetworks:
        """Returns the networks from which the account is known to sign in."""
        return next((_decode_networks(row.body) for row in self._view.records(f"{FAMILIAR}{who}/")), KnownNetworks())

    def credential(self, claimed: str) -> Credential | None:
        """Returns the access key or token with this ID, or None if it is unknown, disabled or expired."""
        if not claimed.isascii():
            return None
        if claimed.startswith(TOKEN_PREFIX):
            return self._convert_token(self._view.api_token(claimed))
        answer = self._view.access_key(claimed)
        if (credential := _convert_key(answer)) is None or answer.key is None:
            return None
        return replace(credential, is_generated=self._is_generated(answer.key))

    def list_children(self, parent: str) -> list[str]:
        """Returns the access keys that this key has created."""
        return self._children.get(parent, self._view.revision((Part.USERS,)), lambda: list_children(self._view, parent))

    def admins(self) -> Sequence[Credential]:
        """Returns the usable access keys and tokens of administrators, except keys that depend on another."""
        revision = self._view.revision((Part.USERS, Part.API_TOKENS))
        if self._admins[0] != revision:
            self._admins = (revision, *self._view.admin_credentials(ADMINS_MAX))
        _, keys, tokens = self._admins
        keys = [answer for answer in keys if answer.key and not find_parent(self._view, answer.key.access_key)]
        return [admin for admin in (*map(_convert_key, keys), *map(self._convert_token, tokens)) if admin]

    def owner(self, bucket: str) -> str:
        row = self._view.bucket(bucket)
        return "" if row is None else f"user/{row.owner}"

    async def write(self, lockouts: Mapping[str, Lockout | None], learnt: Mapping[str, KnownNetworks]) -> None:
        """Stores the lockouts and known networks atomically. A lockout of None is removed."""
        bodies = await self._plan_idle_account_cleanup() if learnt else {}
        bodies |= {f"{FAMILIAR}{who}/": to_json(familiar) for who, familiar in learnt.items()}
        bodies |= {LOCKOUTS + name: to_json(lockout) if lockout else b"" for name, lockout in lockouts.items()}
        if bodies:
            records = tuple(SetRecord(path=path, body=body) for path, body in bodies.items())
            _ = await self._meta.control(SetRecords(records=records), deadline=self._deadline())

    async def _plan_idle_account_cleanup(self) -> dict[str, bytes]:
        """Checks the next few accounts, and finds those without a recently used network.

        Returns the paths of their `KnownNetworks` records, each with an empty body. Writing that deletes the record.
        """
        query = ListRecords(prefix=FAMILIAR, after=self._swept, limit=SWEPT_AT_ONCE)
        page = await self._meta.read(query, deadline=self._deadline())
        self._swept = page.records[-1].path if page.more else ""
        return {row.path: b"" for row in page.records if not _decode_networks(row.body).recent(self._clock.unix_ms())}

    def _is_generated(self, key: AccessKeyRow) -> bool:
        """Returns whether the cluster generated the key's secret. In doubt, the secret counts as chosen.

        An imported key has the attribute GENERATION. A cluster's first key lacks it even if it was chosen, so the forms
        of the ID and the secret are checked too.
        """
        if self._keyring is None or not is_generated_id(key.access_key):
            return False
        if self._view.iam_attributes(Entity.KEY, key.access_key).get(GENERATION):
            return False
        try:
            secret = decrypt_secret(self._keyring().for_purpose(PURPOSE), key.access_key, key.sealed_secret)
        except DwError:
            return False
        return looks_generated(secret)

    def _convert_token(self, row: ApiTokenRow | None) -> Credential | None:
        if row is None or row.standing is not Standing.ENABLED or row.expires_unix_ms <= self._clock.unix_ms():
            return None
        made_ms, user = stamp_ms(row.created), self._view.user(row.user) if row.user else None
        if user is not None:
            since_ms = stamp_ms(user.created) if user.admin else 0
            return Credential(who=f"user/{user.name}", created_ms=made_ms, admin_since_ms=since_ms, is_generated=True)
        since_ms = made_ms if row.role is TokenRole.ADMIN else 0
        return Credential(who=f"token/{row.token}", created_ms=made_ms, admin_since_ms=since_ms, is_generated=True)

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def _convert_key(answer: AccessKeyAnswer) -> Credential | None:
    key, user = answer.key, answer.user
    if key is None or user is None or Standing.DISABLED in {key.standing, user.standing}:
        return None
    return Credential(
        who=f"user/{user.name}",
        created_ms=stamp_ms(key.created),
        admin_since_ms=stamp_ms(user.created) if user.admin else 0,
    )


# All records are reread whenever any record changes. The caches avoid parsing the unchanged ones again.
@lru_cache(maxsize=2 * (GUESSERS_MAX + MISUSERS_MAX))
def _decode_lockout(body: bytes) -> Lockout:
    return from_json(Lockout, body)


@lru_cache(maxsize=256)
def _decode_networks(body: bytes) -> KnownNetworks:
    return from_json(KnownNetworks, body)
