"""Stores the TOTP secrets of operators, and verifies their codes.

A person is "operator/NAME", "token/ID", or the `created_by` of the tokens that single sign-on issues to them.

Invariant: an attempt is committed before its outcome is revealed. A code therefore works once, and wrong codes add up,
across all nodes of the region.

Hazard: without a quorum, each node counts attempts in its own memory, so that operators can sign in to restore it.
"""

import secrets

from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, Conflict, NotFound, PermissionDenied, Unavailable
from dwd.features.compliance.enforcement.core.totp import SECRET_BYTES, Enrollment, merge_attempts, try_code
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.usage import TOTP_RECORDS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.api_tokens import ACT_AS_USERS, SINGLE_SIGN_ON
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Kept, Records, retry_on_conflict
from dwd.net.keys.keyring import Keyring

CONFIRM_SECONDS = 900
_ENROLL = "run `dwctl compliance totp enroll`"


class SecondFactors:
    """The enrolled authenticators of a region. A subject is a caller: "operator/NAME" or "token/ID"."""

    def __init__(self, *, meta: MetaClient, clock: Clock, ring: Keyring, access: GrantStore) -> None:
        self._meta, self._clock, self._access = meta, clock, access
        self._enrolled = Records(TOTP_RECORDS, Enrollment, meta=meta, clock=clock, ring=ring)
        self._pending = Records("compliance.totp_pending", Enrollment, meta=meta, clock=clock, ring=ring)
        self._unsaved: dict[str, Enrollment] = {}

    def name_person(self, subject: str) -> str:
        """Returns the name under which the subject enrolls."""
        row = self._meta.view.api_token(subject.removeprefix("token/")) if subject.startswith("token/") else None
        return row.created_by if row is not None and row.created_by.startswith(SINGLE_SIGN_ON) else subject

    def find_provider(self, person: str) -> str:
        """Returns the OIDC provider that authenticates the person, or an empty string."""
        name = person.split("/")[1] if person.startswith(SINGLE_SIGN_ON) else ""
        return name if name and self._meta.view.iam_attributes(Entity.PROVIDER, name) else ""

    def find(self, subject: str) -> Kept[Enrollment] | None:
        """Returns the enrollment that protects the subject, according to the local replica.

        An operator's enrollment also protects the operator tokens that are assigned to that person.
        """
        if self._meta.view.topology_or_none() is None or not self._meta.view.has_records(TOTP_RECORDS):
            return None
        if self.find_provider(person := self.name_person(subject)):
            return None
        if (own := self._read_local(person)) or not subject.startswith("token/"):
            return own
        row = self._meta.view.api_token(subject.removeprefix("token/"))
        holder = self._access.find_person(subject, row.token) if row and row.role not in ACT_AS_USERS else None
        return self._read_local(f"operator/{holder.person}") if holder else None

    async def list_people(self) -> list[str]:
        return [record.name async for record in self._enrolled.each()]

    async def begin(self, subject: str) -> bytes:
        """Returns a new secret, which has no effect until it is confirmed. Raises AlreadyExists or Conflict."""
        person = self.name_person(subject)
        if provider := self.find_provider(person):
            hint = "enroll there; an admin can require it with `dwctl oidc sign-on --second-factor`"
            raise Conflict("totp.provider", f"the provider {provider} authenticates you", hint=hint)
        if existing := await self._enrolled.find(person) or self.find(subject):
            hint = f"an admin must first run `dwctl compliance totp remove {existing.name}`"
            raise AlreadyExists("totp.enrolled", f"{existing.name} is already enrolled", hint=hint)
        await self._pending.trim(0, spare=self._is_recent)
        secret = secrets.token_bytes(SECRET_BYTES)
        await self._pending.put(person, Enrollment(created_ms=self._clock.unix_ms()), secret=secret)
        return secret

    async def confirm(self, subject: str, code: str) -> None:
        """Completes an enrollment. Raises NotFound, Conflict, and the errors of `verify`."""
        person = self.name_person(subject)
        if (pending := await self._pending.find(person)) is None or not self._is_recent(pending.value):
            raise NotFound("totp.not_begun", "no recent enrollment is waiting for a code", hint=_ENROLL)
        state, secret = await self._commit_attempt(self._pending, person, code)
        _require_accepted(state)
        await self._enrolled.put(person, state, expected=ABSENT, secret=secret)
        await self._pending.remove(person)

    async def verify(self, subject: str, code: str) -> None:
        """Uses up a code. Raises PermissionDenied, InvalidArgument, NotFound, or Busy after too many wrong codes."""
        if (kept := self.find(subject)) is None:
            raise NotFound("totp.not_enrolled", f"{subject} is not enrolled", hint=f"omit the code, or {_ENROLL}")
        try:
            await self._meta.freshness.ensure()
        except Unavailable:
            before = merge_attempts(kept.value, self._unsaved.get(kept.name))
            state = try_code(before, self._enrolled.decrypt_secret(kept), code, self._clock.unix_ms())
            self._unsaved[kept.name] = state
        else:
            state, _ = await self._commit_attempt(self._enrolled, kept.name, code)
            self._unsaved.pop(kept.name, None)
        _require_accepted(state)

    async def remove(self, person: str) -> None:
        """Removes a person's enrollment. Raises NotFound."""
        if person not in await self.list_people():
            hint = "use a name from `dwctl compliance totp list`, such as operator/ann"
            raise NotFound("totp.not_enrolled", f"{person[:100]!r} is not enrolled", hint=hint)
        await self._enrolled.remove(person)

    async def _commit_attempt(self, records: Records[Enrollment], person: str, code: str) -> tuple[Enrollment, bytes]:
        """Records an attempt. Returns the new state, and the secret against which the code was checked."""

        async def attempt() -> tuple[Enrollment, bytes]:
            if (kept := await records.find(person)) is None:
                raise NotFound("totp.not_enrolled", f"the enrollment of {person} was just removed", hint=_ENROLL)
            secret = records.decrypt_secret(kept)
            state = try_code(merge_attempts(kept.value, self._unsaved.get(person)), secret, code, self._clock.unix_ms())
            await records.put(person, state, expected=kept.revision)
            return state, secret

        return await retry_on_conflict(person, attempt)

    def _read_local(self, person: str) -> Kept[Enrollment] | None:
        return next((kept for kept in self._enrolled.read_local(self._meta.view, person) if kept.name == person), None)

    def _is_recent(self, pending: Enrollment) -> bool:
        return self._clock.unix_ms() - pending.created_ms < CONFIRM_SECONDS * 1_000


def _require_accepted(state: Enrollment) -> None:
    if state.failures:
        hint = "wait for the next code, and check the clock of your authenticator"
        raise PermissionDenied("totp.wrong", "the code is wrong or was already used", hint=hint)
