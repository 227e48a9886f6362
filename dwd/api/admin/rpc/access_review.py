"""Builds the pages of grants that ListBucketGrants and ListUserGrants return."""

from collections.abc import Iterable
from itertools import chain

from dwd.api.admin import users
from dwd.api.admin.access_review import ANONYMOUS, AccessReview, Subject, explain_inactive_key
from dwd.api.admin.context import AdminContext
from dwd.base.errors import Conflict, NotFound
from dwd.base.units import MIB
from dwd.objects.access.decide import BucketRules
from dwd.objects.access.effective import EffectiveGrant
from dwd.objects.iam.logins import resolve_user
from dwd.pb.admin.v1 import access_pb2 as pb

PAGE_GRANTS, PAGE_BYTES, PAGE_SECONDS = 2_000, MIB, 5.0
_OBJECTS = "~"
"""Starts a cursor of ListBucketGrants that has passed all principals. An object's key follows."""
_WITHIN, _PAST = " ", "!"
"""End the bucket in a cursor of ListUserGrants. A key follows the first. Both sort before the characters of names."""


class _Page:
    """Collects grants until there are enough, or the time is up."""

    def __init__(self, context: AdminContext, limit: int) -> None:
        self.grants: list[pb.EffectiveGrant] = []
        self.notes: list[str] = []
        self._clock, self._limit, self._bytes = context.clock, min(limit or PAGE_GRANTS, PAGE_GRANTS), 0
        self._deadline = context.clock.monotonic() + PAGE_SECONDS

    def add(
        self, subject: Subject, bucket: str, grants: Iterable[EffectiveGrant], public: list[EffectiveGrant]
    ) -> None:
        for grant in grants:
            message = pb.EffectiveGrant(
                principal=subject.name,
                login=subject.login,
                inactive="" if grant.source == "operator" else subject.inactive,
                bucket=bucket,
                access=grant.access,
                key_pattern=grant.keys,
                except_keys=grant.except_keys,
                conditions=grant.conditions,
                source="public" if grant in public else grant.source,
                reason=grant.reason,
            )
            self.grants.append(message)
            self._bytes += message.ByteSize()

    async def add_objects(
        self, review: AccessReview, bucket: str, rules: BucketRules, after: str, only: Subject | None = None
    ) -> str:
        """Adds the grants of single objects. Returns the last key if the page is full, or else an empty string.

        With `only`, a bucket that another region stores gets a note, because no region may store all buckets.
        """
        try:
            async for key, grants in review.iter_object_grants(bucket, rules, after, only):
                for subject, grant in grants:
                    self.add(subject, bucket, [grant], [grant] if subject is ANONYMOUS else [])
                if self.is_full():
                    return key
        except Conflict as error:
            if only is None or error.code != "geo.bucket_elsewhere":
                raise
            self.notes.append(f"objects' ACLs were not read: {error.message}")
            self._bytes += len(self.notes[-1])
        return ""

    def is_full(self) -> bool:
        return len(self.grants) >= self._limit or self._bytes >= PAGE_BYTES or self._clock.monotonic() > self._deadline


async def list_bucket_grants(
    context: AdminContext, review: AccessReview, request: pb.ListBucketGrantsRequest
) -> pb.ListBucketGrantsReply:
    """Lists who can use a bucket. A public grant appears once, and not again for each user. Raises NotFound."""
    await context.meta.refresh_view(deadline=context.deadline())
    if (row := context.meta.view.bucket(request.bucket)) is None:
        message = f"bucket {request.bucket[:63]!r} not found"
        raise NotFound("objects.no_such_bucket", message, hint="run `dwctl bucket list` to list buckets")
    page = _Page(context, request.limit)
    rules = await review.rules.load_rules(row)
    if not request.after.startswith(_OBJECTS):
        public = await review.find_grants(ANONYMOUS, row.name, rules)
        async for subject in review.iter_subjects(row.name, request.after):
            grants = await review.find_grants(subject, row.name, rules)
            page.add(
                subject, row.name, (grant for grant in grants if subject is ANONYMOUS or grant not in public), public
            )
            if page.is_full():
                return pb.ListBucketGrantsReply(grants=page.grants, next_after=subject.name)
    after = request.after.removeprefix(_OBJECTS) if request.after.startswith(_OBJECTS) else ""
    key = await page.add_objects(review, row.name, rules, after)
    return pb.ListBucketGrantsReply(grants=page.grants, next_after=key and _OBJECTS + key)


async def list_user_grants(
    context: AdminContext, review: AccessReview, request: pb.ListUserGrantsRequest
) -> pb.ListUserGrantsReply:
    """Lists a user's credentials, buckets and grants. Raises NotFound."""
    await context.meta.refresh_view(deadline=context.deadline())
    view = context.meta.view
    account = await users.read_user(context, resolve_user(view, request.user))
    page = _Page(context, request.limit)
    tokens = await review.list_user_tokens(account.user.name)
    subject, now_ms = await review.describe_user(account.user, tokens), context.clock.unix_ms()
    reply = pb.ListUserGrantsReply(
        user=account.user.name,
        login=subject.login,
        inactive=subject.inactive,
        access_keys=[key.access_key for key in account.keys if not explain_inactive_key(view, key, now_ms)],
        tokens=[token.token for token in tokens],
        owned_buckets=[row.name for row in view.buckets(account.user.name)],
    )
    bucket, _, after_key = request.after.partition(_WITHIN)
    begun = filter(None, [view.bucket(bucket) if after_key else None])
    for row in chain(begun, chain.from_iterable(view.iter_bucket_pages(after=bucket))):
        rules, after = await review.rules.load_rules(row), after_key if row.name == bucket else ""
        if not after:
            public = await review.find_grants(ANONYMOUS, row.name, rules)
            page.add(subject, row.name, await review.find_grants(subject, row.name, rules), public)
        try:
            key = await page.add_objects(review, row.name, rules, after, subject)
        except NotFound as error:
            if error.code != "objects.no_such_bucket":
                raise
            continue  # the bucket was deleted meanwhile, even if its name is in use again
        if key or page.is_full():
            reply.next_after = row.name + (_WITHIN + key if key else _PAST)
            break
    reply.grants.extend(page.grants)
    reply.notes.extend(page.notes)
    return reply
