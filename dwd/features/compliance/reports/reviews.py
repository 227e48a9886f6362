"""Stores access reviews in the control Raft group, and revokes the access that nobody confirms (attests) in time.

It also provides the compliance check access.review. It uses these records, where N is the review's number:

    review.head/N              the review without its entries; a single list call returns all reviews
    review.page/N/DRAFT/K      a page of the review's entries
    review.page/N/DRAFT+/K     more rights of one entry, which do not fit into its page

DRAFT is a random ID of one attempt to open the review. The pages are written first, and then the head record, which
contains that ID. Pages of a failed attempt are therefore ignored.

Invariants: one review is open at a time. An entry is marked as expiring before its access is revoked, so confirming and
revoking the same access never both succeed.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import count

from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument, NotFound, SafetyRefused
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.formats.compliance import CheckFinding, NotRefused, Scope
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, ClusterId
from dwd.base.limits import CALL_SECONDS
from dwd.base.numbers import parse_number
from dwd.base.units import DAY_SECONDS, counted, format_time, join_first_few
from dwd.features.audit.recording.ports import AuditLog
from dwd.features.compliance.reports.core.incidents import sanitize_line
from dwd.features.compliance.reports.core.reviews import (
    UNDECIDED,
    UNSETTLED,
    Decision,
    Entry,
    Review,
    Stage,
    check_review_schedule,
    decide_overdue_entries,
    find_reason_to_keep,
)
from dwd.features.compliance.reports.holders import CANARY, Holders
from dwd.features.compliance.settings import REVIEW_INTERVAL
from dwd.meta import events
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import CreateUser, DeleteUser
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.queries import GetUser
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.control.rows import Standing
from dwd.meta.records import Kept, Records, zero_padded_name
from dwd.runtime.worker import Progress

REVIEWS_KEPT = 100
HOLDERS_MAX = 10_000
PAGE_ENTRIES = 25
ENTRY_RIGHTS_BYTES = 8_000
PAGE_RIGHTS_BYTES = PAGE_ENTRIES * ENTRY_RIGHTS_BYTES
DUE_SECONDS_DEFAULT = 14 * DAY_SECONDS
DUE_SECONDS_MAX = 90 * DAY_SECONDS
NOTE_CHARACTERS_MAX = 200
CLUSTER = "the cluster"
"""The name that is recorded as the author of automatic decisions, which are made when a review is overdue."""


@frozen
class _Head:
    review: Review
    draft: str


@frozen(kw_only=False)
class _Page:
    entries: tuple[Entry, ...]


_Pages = dict[str, _Page]
"""A review's pages by record name."""


class Reviews:
    """Runs access reviews. It is stateless, and raises the errors of control group calls."""

    def __init__(self, meta: MetaClient, clock: Clock, audit: AuditLog, holders: Holders) -> None:
        self._meta, self._clock, self._audit = meta, clock, audit
        self._heads = Records("review.head", _Head, meta=meta, clock=clock)
        self._pages = Records("review.page", _Page, meta=meta, clock=clock)
        self.holders = holders

    def list_local(self) -> list[Review]:
        """Returns all reviews from this node's copy of the control group, oldest first."""
        return [record.value.review for record in self._heads.read_local(self._meta.view)]

    async def history(self) -> list[Review]:
        """Returns all reviews, oldest first."""
        return [record.value.review async for record in self._heads.each()]

    async def get_with_entries(self, name: str) -> tuple[Review, list[Entry]]:
        """Returns a review and its entries. Raises NotFound."""
        head = await self._heads.find(_to_record_name(name))
        if head is None:
            hint = "see `dwctl compliance review history`"
            raise NotFound("review.not_found", f"access review {name[:32]!r} not found", hint=hint)
        return head.value.review, await self._add_more_rights(head, _flatten_pages(await self._read_pages(head)))

    async def open(self, due_seconds: int, *, by: str) -> Review:
        """Opens a review of all current access. Raises InvalidArgument, AlreadyExists, Conflict."""
        if not 0 <= due_seconds <= DUE_SECONDS_MAX:
            raise InvalidArgument("review.due", "a review must be due within 90 days", hint="pass a shorter --due")
        last = next(reversed(await self.history()), None)
        if last and last.stage is Stage.OPEN:
            hint = "complete it, or run `dwctl compliance review cancel`"
            raise AlreadyExists("review.open", f"access review {last.id} is still open", hint=hint)
        entries, now_ms = await self.holders.list_all_access(with_objects=True), self._clock.unix_ms()
        if len(entries) > HOLDERS_MAX:
            message = f"a review can cover at most {HOLDERS_MAX:,} access holders"
            raise Conflict("review.too_many", message, hint="disable the users and tokens that are not needed")
        due_ms = now_ms + (due_seconds or DUE_SECONDS_DEFAULT) * 1000
        name, draft = f"r{int(last.id[1:]) + 1 if last else 1}", f"{self._meta.random_id():016x}"
        review = Review(id=name, by=by, opened_unix_ms=now_ms, due_unix_ms=due_ms, holders=len(entries))
        await self._write_pages(f"{_to_record_name(name)}/{draft}", entries)
        await self._heads.trim(REVIEWS_KEPT - 1, details=self._pages)
        await self._heads.put(_to_record_name(name), _Head(review=review, draft=draft), expected=ABSENT)
        await self._record_event(review, "opened", f"was opened, and is due at {format_time(due_ms)}", by=by)
        return review

    async def attest(self, holders: frozenset[str], *, note: str, by: str) -> tuple[Review, list[Entry]]:
        """Confirms that the accounts in `holders` may keep their access. An empty set means all undecided accounts.

        Returns the review and the entries of these accounts. Raises NotFound, Conflict, InvalidArgument.
        """
        note = sanitize_line(note, "the note", NOTE_CHARACTERS_MAX)
        head = await self._find_open_head()
        pages = await self._read_pages(head)
        chosen = _select_undecided(_flatten_pages(pages), holders, Decision.ATTESTED)
        pages = await self._record_decisions(
            pages, {entry.holder: (Decision.ATTESTED, note) for entry in chosen}, by=by
        )
        return await self._revoke_expiring(head, pages, {*holders, *(entry.holder for entry in chosen)})

    async def expire(self, holders: frozenset[str], *, note: str, by: str) -> tuple[Review, list[Entry]]:
        """Revokes the holders' access immediately. Raises SafetyRefused, or the errors of `attest`."""
        note = sanitize_line(note, "the note", NOTE_CHARACTERS_MAX)
        if not holders:
            raise InvalidArgument("review.nobody", "no holder specified", hint="specify a holder, such as user/alice")
        head = await self._find_open_head()
        pages = await self._read_pages(head)
        chosen = _select_undecided(_flatten_pages(pages), holders, Decision.EXPIRING, Decision.EXPIRED, Decision.GONE)
        staying = [account for account in await self.holders.list_accounts() if account.holder not in holders]
        for entry in chosen:
            if why := find_reason_to_keep(entry, staying):
                hint = "attest the access, or resolve this first"
                raise SafetyRefused("review.spared", f"cannot expire the access of {entry.holder}: {why}", hint=hint)
        pages = await self._record_decisions(
            pages, {selected.holder: (Decision.EXPIRING, note) for selected in chosen}, by=by
        )
        return await self._revoke_expiring(head, pages, holders)

    async def cancel(self, *, by: str) -> Review:
        """Cancels the open review, so that it revokes no more access. Raises NotFound.

        A canceled review does not count as completed.
        """
        return await self._end_review(await self._find_open_head(), Stage.CANCELLED, by=by)

    async def expire_overdue(self) -> None:
        """Expires all undecided access if the open review is overdue."""
        head = await self._find_open_head()
        if self._clock.unix_ms() < head.value.review.due_unix_ms:
            return
        pages = await self._read_pages(head)
        decisions = decide_overdue_entries(_flatten_pages(pages), await self.holders.list_accounts())
        await self._revoke_expiring(head, await self._record_decisions(pages, decisions, by=CLUSTER), ())

    async def _record_decisions(self, pages: _Pages, decisions: dict[str, tuple[Decision, str]], *, by: str) -> _Pages:
        """Records the decisions and returns the updated pages."""
        now_ms, written = self._clock.unix_ms(), {}
        for name, page in pages.items():
            decided = {}
            for entry in page.entries:
                decision, note = decisions.get(entry.holder, (entry.decision, ""))
                if decision is not entry.decision:
                    decided[entry.holder] = replace(entry, decision=decision, note=note, by=by, decided_unix_ms=now_ms)
            written[name] = await self._update_page(name, page, decided, while_in=UNDECIDED)
        return written

    async def _revoke_expiring(
        self, head: Kept[_Head], pages: _Pages, shown: Collection[str]
    ) -> tuple[Review, list[Entry]]:
        """Revokes the expiring access, and finishes the review if nothing is left to decide.

        Returns the review and the entries of the accounts in `shown`.
        """
        in_force = {(entry.holder, entry.created) for entry in await self.holders.list_accounts()}
        for name, page in pages.items():
            expiring = (entry for entry in page.entries if entry.decision is Decision.EXPIRING)
            ended = {entry.holder: await self._revoke(head.value.review, entry, in_force) for entry in expiring}
            await self._update_page(name, page, ended, while_in={Decision.EXPIRING})
        # Reread the pages, because another caller may have decided the remaining entries meanwhile.
        entries, review = _flatten_pages(await self._read_pages(head)), head.value.review
        if not any(entry.decision in UNSETTLED for entry in entries):
            expired = sum(entry.decision is Decision.EXPIRED for entry in entries)
            remark = f": {expired} of {counted(len(entries), 'holder')} expired"
            review = await self._end_review(head, Stage.FINISHED, remark=remark)
        return review, await self._add_more_rights(head, [entry for entry in entries if entry.holder in shown])

    async def _revoke(self, review: Review, entry: Entry, in_force: set[tuple[str, int]]) -> Entry:
        if (entry.holder, entry.created) not in in_force:
            return replace(entry, decision=Decision.GONE)
        try:
            await self.holders.end(entry)
        except SafetyRefused as refusal:
            return replace(entry, decision=Decision.SPARED, note=refusal.message)
        event = AuditEvent(
            at_ms=self._clock.unix_ms(),
            kind=Kind.SYSTEM,
            outcome=Outcome.OK,
            action="compliance:AccessExpired",
            target=entry.holder,
            detail=f"review {review.id}, by {entry.by}: {entry.note}",
        )
        self._audit.note(event)
        await self._record_event(
            review, "expired", f"revoked the access of {entry.holder}", by=entry.by, severity=Severity.WARNING
        )
        return replace(entry, decision=Decision.EXPIRED)

    async def _update_page(
        self, name: str, page: _Page, new: dict[str, Entry], *, while_in: Collection[Decision]
    ) -> _Page:
        """Writes the `new` entries to the stored page, and returns the page.

        An entry is replaced only if its stored decision is still in `while_in`, so concurrent decisions are not
        overwritten.
        """

        def merge(current: _Page | None) -> _Page:
            entries = (current or page).entries
            return _Page(
                tuple(new.get(entry.holder, entry) if entry.decision in while_in else entry for entry in entries)
            )

        return await self._pages.update(name, merge) if new else page

    async def _end_review(self, head: Kept[_Head], stage: Stage, *, by: str = "", remark: str = "") -> Review:
        def mark_ended(current: _Head | None) -> _Head:
            current = current or head.value
            review = replace(current.review, stage=stage, ended_unix_ms=self._clock.unix_ms())
            return replace(current, review=review) if current.review.stage is Stage.OPEN else current

        review = (await self._heads.update(head.name, mark_ended)).review
        await self._record_event(review, review.stage, f"was {review.stage}{remark}", by=by)
        return review

    async def _record_event(
        self, review: Review, kind: str, what: str, *, by: str, severity: Severity = Severity.INFO
    ) -> None:
        text, about = f"Access review {review.id} {what}", f"review/{review.id}"
        event = RecordEvent(kind=f"review.{kind}", text=text, about=(about,), severity=severity, by=by, key=text)
        await events.record(self._meta, event, deadline=self._clock.monotonic() + CALL_SECONDS)

    async def _find_open_head(self) -> Kept[_Head]:
        async for head in self._heads.each():
            if head.value.review.stage is Stage.OPEN:
                return head
        raise NotFound(
            "review.none_open", "no access review is open", hint="start one with `dwctl compliance review open`"
        )

    async def _write_pages(self, prefix: str, entries: Sequence[Entry]) -> None:
        numbers = map(zero_padded_name, count())
        for start in range(0, len(entries), PAGE_ENTRIES):
            page = []
            for entry in entries[start : start + PAGE_ENTRIES]:
                first, *others = _split_rights(entry.rights)
                page.append(replace(entry, rights=first))
                for rights in others:
                    await self._pages.put(f"{prefix}+/{next(numbers)}", _Page((replace(entry, rights=rights),)))
            await self._pages.put(f"{prefix}/{zero_padded_name(start)}", _Page(tuple(page)))

    async def _add_more_rights(self, head: Kept[_Head], entries: Sequence[Entry]) -> list[Entry]:
        rights = defaultdict[str, tuple[str, ...]](tuple)
        async for record in self._pages.each(f"{head.name}/{head.value.draft}+/"):
            rights[record.value.entries[0].holder] += record.value.entries[0].rights
        return [replace(entry, rights=entry.rights + rights[entry.holder]) for entry in entries]

    async def _read_pages(self, head: Kept[_Head]) -> _Pages:
        return {record.name: record.value async for record in self._pages.each(f"{head.name}/{head.value.draft}/")}


def _split_rights(rights: Sequence[str]) -> list[tuple[str, ...]]:
    """Returns the rights that fit into the entry's page, and then the rest in pieces that each fit into a record."""
    pieces, free_bytes = [list[str]()], ENTRY_RIGHTS_BYTES
    for right in rights:
        if (size := len(json.dumps(right) + ",")) > free_bytes:
            pieces.append([])
            free_bytes = PAGE_RIGHTS_BYTES
        pieces[-1].append(right)
        free_bytes -= size
    return list(map(tuple, pieces))


def _flatten_pages(pages: _Pages) -> list[Entry]:
    return [entry for page in pages.values() for entry in page.entries]


def _select_undecided(entries: Sequence[Entry], holders: Collection[str], *repeated: Decision) -> list[Entry]:
    """Returns the undecided entries of `holders`, or of all holders if it is empty.

    Raises NotFound for an unknown holder, and Conflict for one whose existing decision is not in `repeated`.
    """
    if unknown := set(holders) - {entry.holder for entry in entries}:
        hint = "use the names shown by `dwctl compliance review list`, such as user/alice"
        raise NotFound(
            "review.no_holder", f"the review does not include {join_first_few(sorted(unknown))[:200]}", hint=hint
        )
    for entry in entries:
        if entry.holder in holders and entry.decision not in {*UNDECIDED, *repeated}:
            hint = "change the access directly with `dwctl user`, `dwctl operator` or `dwctl token`"
            raise Conflict("review.decided", f"{entry.holder} is already {entry.decision}", hint=hint)
    return [entry for entry in entries if entry.decision in UNDECIDED and (not holders or entry.holder in holders)]


def _to_record_name(name: str) -> str:
    return zero_padded_name(parse_number(name.removeprefix("r")) or 0)


class ReviewWatch:
    """Expires the access in overdue reviews. Only the control group leader does this work."""

    name = "compliance.reviews"
    idle_seconds = 60.0

    def __init__(self, reviews: Reviews, meta: MetaClient, clock: Clock, cluster: ClusterId) -> None:
        self._reviews, self._meta, self._clock, self._cluster = reviews, meta, clock, cluster

    async def work(self) -> Progress:
        """On the leader, expires the undecided access of an overdue review."""
        if self._meta.leads(CONTROL_GROUP):
            now_ms = self._clock.unix_ms()
            if any(
                review.stage is Stage.OPEN and review.due_unix_ms <= now_ms for review in self._reviews.list_local()
            ):
                with suppress(NotFound):  # somebody has finished it just now
                    await self._reviews.expire_overdue()
        return Progress.IDLE

    async def probe(self, _scope: Scope) -> CheckFinding | None:
        """Returns a finding unless access is reviewed on time."""
        interval_ms = REVIEW_INTERVAL.effective_value(self._meta.view.topology()) * 1000
        return check_review_schedule(self._reviews.list_local(), interval_ms=interval_ms, now_ms=self._clock.unix_ms())

    async def self_test(self, _scope: Scope) -> str:
        """Checks that unconfirmed access is revoked, using a test user that has no keys.

        The user's name includes the cluster ID, because regions share users.
        """
        name = f"{CANARY}{self._cluster}"
        canary = Entry(holder=f"user/{name}", rights=())
        try:
            with suppress(AlreadyExists):  # an earlier self-test was interrupted
                await self._meta.control(CreateUser(name=name, admin=False), deadline=self._deadline())
            if decide_overdue_entries([canary], [canary])[canary.holder][0] is Decision.EXPIRING:
                await self._reviews.holders.end(canary)
            user = (await self._meta.read(GetUser(name=name), deadline=self._deadline())).user
        finally:
            with suppress(NotFound):
                await self._meta.control(DeleteUser(name=name), deadline=self._deadline())
        if user is None or user.standing is Standing.ENABLED:
            raise NotRefused("review.not_refused", "an unattested user kept its access")
        return "an unattested test user was disabled"

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
