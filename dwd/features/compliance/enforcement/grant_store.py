"""Stores who may access regulated data.

The records say which person each access key or token is assigned to, and which buckets and prefixes each person may
access (grants). They also list each use of emergency (break-glass) access.
"""

from dataclasses import replace
from functools import partial

from dwd.api.admin.context import AdminContext
from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, InvalidArgument, NotFound
from dwd.base.formats.compliance import CheckId, Framework
from dwd.base.ids import hex_id
from dwd.base.limits import CALL_SECONDS
from dwd.base.remarks import sanitize_remark
from dwd.base.units import format_duration
from dwd.features.compliance.enforcement.core.grants import (
    EMERGENCY_SECONDS_MAX,
    Grant,
    GrantRole,
    Holder,
    Need,
    Purpose,
    Review,
    choose_grant,
)
from dwd.features.compliance.enforcement.core.switches import refusal
from dwd.features.compliance.enforcement.verified_records import VerifiedRecords
from dwd.features.compliance.settings import DIRECTORY_PEOPLE, PERSON
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.iam.entities import LDAP_USER_PREFIX
from dwd.meta.core.control.queries import GetAccessKey, GetApiToken, GetBucket
from dwd.meta.events import record
from dwd.meta.replicated.records import DEFAULT
from dwd.meta.view import ControlView
from dwd.net.keys.keyring import Keyring
from dwd.net.middleware.request import Request
from dwd.objects.core.names import KEY
from dwd.objects.iam.directory import ORIGIN, SIGN_ON_PREFIX
from dwd.objects.iam.logins import read_login, resolve_user

GRANTS_PER_PERSON_MAX = 50
"""The maximum number of grants per person and bucket. It is limited because each request scans them all."""
REVIEWED_KEPT = 300
"""The number of reviewed uses of emergency access to keep. Older uses remain only in the audit log."""
REASON_CHARACTERS_MIN = 10


def is_assigned(view: ControlView, credential: str) -> bool:
    path = f"compliance.holder/{credential}"
    return any(row.path == path for row in view.records(path))


async def forget_assignment(context: AdminContext, credential: str) -> None:
    """Removes the assignment of a deleted access key, if the sweep has not done so yet."""
    meta = context.meta
    await meta.refresh_view(deadline=context.deadline())
    exists = meta.view.access_key(credential).key or meta.view.api_token(credential)
    if not exists and is_assigned(meta.view, credential):
        await GrantStore(meta=meta, clock=context.clock, ring=context.keyring()).holders.remove(credential)


class GrantStore:
    """Stores key assignments, grants and emergency access, and answers access checks from memory.

    Methods that make changes raise whatever a proposal to the control Raft group raises.
    """

    def __init__(self, *, meta: MetaClient, clock: Clock, ring: Keyring) -> None:
        self._meta, self._clock = meta, clock
        self.holders = VerifiedRecords("compliance.holder", Holder, meta=meta, clock=clock, ring=ring)
        self.grants = VerifiedRecords("compliance.grant", Grant, meta=meta, clock=clock, ring=ring)
        self.emergencies = VerifiedRecords("compliance.emergency", Grant, meta=meta, clock=clock, ring=ring)
        self.canary_holders: dict[str, Holder] = {}
        self.canary_grant: Grant | None = None
        """The grant of a running self-test. Like `canary_holders`, it exists only on this node."""

    def find_person(self, who: str, credential: str) -> Holder | None:
        """Returns the person who made a request, or None if the access key or token is not assigned to anyone.

        For an operator, the person is the name in the operator's certificate.
        """
        if who.startswith("operator/"):
            return Holder(person=who.removeprefix("operator/"))
        return self.holders.read_cached(credential).get(credential) or self.canary_holders.get(credential)

    def find_directory_user(self, who: str) -> str:
        """Returns the user from the directory whose key, session or token made a request, or an empty string.

        That user's name is the person's, because a login can change, or pass to somebody else.
        """
        kind, _, name = who.partition("/")
        if kind == "token" and (token := self._meta.view.api_token(name)):
            name = token.user or token.created_by.removeprefix(SIGN_ON_PREFIX)
        elif kind != "user":
            return ""
        return name if name.startswith(LDAP_USER_PREFIX) and read_login(self._meta.view, name) else ""

    def accepts_directory_people(self) -> bool:
        """Returns whether their credentials need no assignment. An upgrade alone never makes that so."""
        view = self._meta.view
        chosen = DIRECTORY_PEOPLE.effective_value(view.topology())
        return ORIGIN.find(view, DEFAULT) is not None if chosen is None else chosen

    async def resolve_person(self, name: str) -> str:
        """Returns the directory's user for a login, unless an operator or the holder of another's key has that name."""
        view = self._meta.view
        await self._meta.refresh_view(deadline=self._deadline())
        if any(row.name == name for row in view.operators().operators) or (user := resolve_user(view, name)) == name:
            return name
        own = {key.access_key for key in view.user_keys(user)}
        assigned = {credential async for credential, holder in self.holders.each() if holder.person == name}
        return user if all(self.find_directory_user(f"token/{token}") == user for token in assigned - own) else name

    def require_person(self, request: Request, framework: Framework) -> Holder:
        """Returns the person behind the request. Raises PermissionDenied for a key that is not assigned to anyone."""
        if holder := self.find_person(request.who, request.credential):
            return holder
        if (user := self.find_directory_user(request.who)) and self.accepts_directory_people():
            return Holder(person=user)
        what = f"{request.credential} is not assigned to a person, so it counts as shared"
        hint = f"give each person a key, and run `dwctl compliance key assign {request.credential} PERSON`"
        if user:
            hint = f"if no directory account is shared, run `dwctl settings set {DIRECTORY_PEOPLE.name} on`"
        raise refusal(CheckId.UNIQUE_USER, framework, what, hint=hint)

    def grant_for(self, need: Need) -> Grant:
        """Returns the grant that authorizes the access. Raises PermissionDenied."""
        grants, canary = self._list_active(self.grants, need), self.canary_grant
        if canary is not None and (canary.bucket, canary.person) == (need.bucket, need.person):
            grants.append(canary)
        return choose_grant(need, grants, lambda: self._list_active(self.emergencies, need))

    async def assign(
        self, credential: str, person: str, purpose: Purpose | None, *, by: str, keeps_purpose: bool = False
    ) -> Holder:
        """Assigns an access key or a token to a person. Raises InvalidArgument, NotFound, Conflict."""
        PERSON.check(person)
        _reject_emergency_purpose(purpose)
        if not await self._exists(credential):
            hint = "see `dwctl user list` and `dwctl token list`"
            raise NotFound("key.not_found", f"access key or token {credential[:64]!r} not found", hint=hint)

        def build_holder(old: Holder | None) -> Holder:
            if old is not None and old.person != person:
                message = f"{credential} is assigned to {old.person} and cannot be reassigned"
                raise Conflict("compliance.key_taken", message, hint=f"create a new key for {person}")
            chosen = old.purpose if old and keeps_purpose else purpose
            return Holder(person=person, purpose=chosen, by=by, since_ms=self._clock.unix_ms())

        return await self.holders.update(credential, build_holder)

    async def grant(self, spec: Grant, seconds: int) -> Grant:
        """Adds a grant that lasts `seconds`, or until it is revoked if `seconds` is 0.

        Raises InvalidArgument, NotFound or Busy.
        """
        _reject_emergency_purpose(spec.purpose)
        grant = await self._build_grant(spec, seconds)
        held = [existing async for _, existing in self.grants.each(f"{grant.bucket}/{grant.person}/")]
        same = (grant.role, grant.purpose, grant.prefix)
        if old := next(
            (existing for existing in held if (existing.role, existing.purpose, existing.prefix) == same), None
        ):
            grant = replace(grant, id=old.id)
        elif len(held) >= GRANTS_PER_PERSON_MAX:
            message = f"a person can have at most {GRANTS_PER_PERSON_MAX} grants per bucket"
            raise Busy("compliance.grants", message, hint="revoke some grants, or use a shorter prefix")
        await self.grants.put(grant.name, grant)
        return grant

    async def revoke(self, grant_id: str) -> Grant:
        """Removes a grant and returns it. Raises NotFound."""
        grant = await _find(self.grants, grant_id, "grant")
        await self.grants.remove(grant.name)
        return grant

    async def break_glass(self, spec: Grant, seconds: int) -> Grant:
        """Gives emergency access for `seconds`.

        Raises PermissionDenied if the reason is too short, the duration is out of range, or the role allows deletion.
        Also raises InvalidArgument and NotFound, as `grant` does.
        """
        refused = partial(refusal, CheckId.BREAK_GLASS, Framework.HIPAA)
        if not 0 < seconds <= EMERGENCY_SECONDS_MAX:
            raise refused(
                "emergency access is limited to 4 hours",
                hint="request a shorter duration, and request access again if needed",
            )
        if len(spec.reason.strip()) < REASON_CHARACTERS_MIN:
            what = f"emergency access requires a reason of at least {REASON_CHARACTERS_MIN} characters"
            raise refused(what, hint="explain the emergency to the reviewer in one sentence")
        if spec.role is GrantRole.CUSTODIAN:
            raise refused("emergency access does not allow deletion", hint="request the role reader or editor")
        grant = await self._build_grant(replace(spec, purpose=Purpose.EMERGENCY), seconds)
        text = (
            f"{grant.person} opened emergency access to {grant.bucket} for {format_duration(seconds)}: {grant.reason}"
        )
        about = (subjects.bucket(grant.bucket),)
        event = RecordEvent(
            kind="compliance.break_glass", text=text, about=about, severity=Severity.WARNING, by=grant.by
        )
        await record(self._meta, event, deadline=self._deadline())
        await self.emergencies.put(grant.name, grant)
        return grant

    async def close(self, emergency_id: str) -> Grant:
        """Ends emergency access before it expires. Raises NotFound."""
        grant, now = await _find(self.emergencies, emergency_id, "break-glass"), self._clock.unix_ms()
        return await self.emergencies.update(grant.name, lambda stored: _end_at(stored or grant, now))

    async def review(self, emergency_id: str, *, justified: bool, note: str, by: str) -> Grant:
        """Records another person's review, and ends the access. Raises NotFound, PermissionDenied, Conflict."""
        note = sanitize_remark(note, "compliance.bad_text", "a note")
        emergency, now = await _find(self.emergencies, emergency_id, "break-glass"), self._clock.unix_ms()
        if self._list_names(by) & (self._list_names(emergency.person) | self._list_names(emergency.by)):
            what, hint = "you cannot review your own emergency access", "ask another admin or an auditor"
            raise refusal(CheckId.BREAK_GLASS, Framework.HIPAA, what, hint=hint)

        def add_review(stored: Grant | None) -> Grant:
            grant = stored or emergency
            if grant.review is not None:
                message = f"{grant.review.by} has already reviewed {grant.id}"
                raise Conflict("compliance.reviewed", message, hint="see `dwctl compliance break-glass list`")
            return replace(_end_at(grant, now), review=Review(justified=justified, note=note, by=by, at_ms=now))

        return await self.emergencies.update(emergency.name, add_review)

    async def sweep(self) -> None:
        """Removes the records that are no longer needed.

        These are the assignments of deleted access keys and tokens, grants that have expired or whose bucket was
        deleted, and the oldest reviewed uses of emergency access beyond REVIEWED_KEPT.
        """
        view, now = self._meta.view, self._clock.unix_ms()
        async for name, _ in self.holders.each():
            if view.access_key(name).key is None and view.api_token(name) is None:
                await self.holders.remove(name)
        async for name, grant in self.grants.each():
            row = view.bucket(grant.bucket)
            if grant.is_over(now) or row is None or row.created != grant.bucket_created:
                await self.grants.remove_unchanged(name, grant)
        reviewed = sorted([(grant.from_ms, name) async for name, grant in self.emergencies.each() if grant.review])
        for _, name in reviewed[:-REVIEWED_KEPT]:
            await self.emergencies.remove(name)

    def _list_names(self, person: str) -> set[str]:
        """Returns the names under which a person may appear. Somebody from the directory has a user and a login."""
        user = person.removeprefix(SIGN_ON_PREFIX)
        return {user, read_login(self._meta.view, user).casefold() or user}

    def _list_active(self, records: VerifiedRecords[Grant], need: Need) -> list[Grant]:
        row, now = self._meta.view.bucket(need.bucket), self._clock.unix_ms()
        held = list(records.read_cached(f"{need.bucket}/{need.person}/").values())
        if need.directory_user not in {"", need.person}:
            held += records.read_cached(f"{need.bucket}/{need.directory_user}/").values()
        return [
            grant
            for grant in held
            if row is not None and grant.bucket_created == row.created and not grant.is_over(now)
        ]

    async def _build_grant(self, spec: Grant, seconds: int) -> Grant:
        spec = replace(spec, person=await self.resolve_person(spec.person))
        PERSON.check(spec.person)
        KEY.check(spec.prefix)
        spec = replace(spec, reason=sanitize_remark(spec.reason, "compliance.bad_text"))
        row = (await self._meta.read(GetBucket(name=spec.bucket), deadline=self._deadline())).bucket
        if row is None:
            message = f"bucket {spec.bucket[:64]!r} not found"
            raise NotFound("objects.no_such_bucket", message, hint="see `dwctl bucket list`")
        now = self._clock.unix_ms()
        until = now + seconds * 1_000 if seconds else 0
        return replace(
            spec, id=hex_id(self._meta.random_id())[-10:], bucket_created=row.created, from_ms=now, until_ms=until
        )

    async def _exists(self, credential: str) -> bool:
        if (await self._meta.read(GetAccessKey(access_key=credential), deadline=self._deadline())).key:
            return True
        return (await self._meta.read(GetApiToken(token=credential), deadline=self._deadline())).token is not None

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


async def _find(records: VerifiedRecords[Grant], wanted: str, noun: str) -> Grant:
    for match in [grant async for _, grant in records.each() if grant.id == wanted]:
        return match
    hint = f"see `dwctl compliance {noun} list`"
    raise NotFound("compliance.no_such_grant", f"{noun} {wanted[:32]!r} not found", hint=hint)


def _end_at(emergency: Grant, now_ms: int) -> Grant:
    return replace(emergency, until_ms=min(emergency.until_ms, now_ms))


def _reject_emergency_purpose(purpose: Purpose | None) -> None:
    if purpose is Purpose.EMERGENCY:
        hint = "use `dwctl compliance break-glass open`"
        raise InvalidArgument(
            "compliance.bad_purpose", "the purpose `emergency` cannot be used for regular access", hint=hint
        )
