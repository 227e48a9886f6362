"""A request that changes a bucket commits a copy of its audit record with the change, and does not wait for the log."""

from contextlib import asynccontextmanager
from unittest.mock import patch

import pytest

from dwd.base import gates
from dwd.base.errors import AlreadyExists, OutcomeUnknown, Unavailable
from dwd.base.formats.audit.copies import COPIES, AuditCopy
from dwd.base.formats.audit.events import Outcome
from dwd.features.audit.recording import copies
from dwd.features.audit.recording.copies import ORPHAN_SECONDS, AuditCopies
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.recording.hook.request_auditor import RequestAuditor
from dwd.meta.core.command_versions import needed_version
from dwd.meta.core.control.commands import (
    CreateBucket,
    FinishDeleteBucket,
    HistoryUpdate,
    SetBucketDocument,
)
from dwd.meta.core.control.records.commands import SetRecord
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.current import bind_request, record_audit_change
from dwd.net.middleware.request import Audit, Effect, Interface, Request
from tests.support.fakes.audit_nodes import audit_nodes
from tests.support.fakes.meta_nodes import CLOCK, soon

COPY = AuditCopy(name="1", event=b"x")


class SkippingClock:
    skipped_seconds = 0.0
    unix_ms = staticmethod(CLOCK.unix_ms)

    def monotonic(self):
        return CLOCK.monotonic() + self.skipped_seconds


class Daemon:
    """One run of a node's audit hooks."""

    def __init__(self, node):
        self.node, self.meta, self.clock, self.middleware = node, node.node.client, SkippingClock(), Middleware()
        self.copies = AuditCopies(self.meta, node.recorder, node.reader, self.clock)
        self.middleware.witness = auditor = RequestAuditor(node.recorder, self.clock)
        self.middleware.copy_record = self.copies.copy_record
        self.middleware.observers += (auditor.observe, self.copies.observe)

    async def create_bucket(self, **fields):
        request = Request(
            door=Interface.S3, id="r1", action="CreateBucket", effect=Effect.POLICY, bucket="b", who="user/u", **fields
        )
        with bind_request(self.middleware, request):
            try:
                await self.meta.control(CreateBucket(name="b", owner="u", profile="none"), deadline=soon())
            except (AlreadyExists, OutcomeUnknown) as error:
                request.fail(error)
        return request

    async def answer(self, request):
        """Ends the request, and returns whether it waited for the audit log."""
        with patch.object(self.node.recorder, "record", wraps=self.node.recorder.record) as record:
            await self.middleware.release(request)
        self.middleware.finish(request)
        return record.called

    async def read_events(self):
        await self.node.reader.head(fresh=True)
        return [record.act for record in (await self.node.reader.query(Query(action="s3:CreateBucket"))).records]

    async def recover_outcomes(self):
        await self.copies.work()
        self.clock.skipped_seconds += ORPHAN_SECONDS
        await self.copies.work()
        assert self.count_copies() == 0
        return [event.outcome for event in await self.read_events()]

    def count_copies(self):
        return len(self.meta.view.list_record_paths(COPIES))


@asynccontextmanager
async def run_daemon(tmp_path):
    async with audit_nodes(tmp_path, 1) as (node,):
        yield Daemon(node)


async def test_copy_is_deleted_once_the_log_has_the_record(tmp_path):
    async with run_daemon(tmp_path) as daemon:
        assert not await daemon.answer(await daemon.create_bucket())
        assert daemon.count_copies() == 1
        await daemon.copies.work()
        assert (daemon.count_copies(), daemon.node.recorder.status().waiting) == (0, 0)
        assert [event.outcome for event in await daemon.read_events()] == [Outcome.OK]


@pytest.mark.parametrize("was_logged", [False, True])
async def test_log_has_the_record_once_when_the_node_crashed(tmp_path, was_logged):
    async with run_daemon(tmp_path) as crashed:
        request = await crashed.create_bucket()
        if was_logged:
            await crashed.answer(request)
        daemon = Daemon(crashed.node)
        await daemon.copies.work()
        assert (daemon.count_copies(), len(await daemon.read_events())) == (1, was_logged)
        daemon.clock.skipped_seconds = ORPHAN_SECONDS
        await daemon.copies.work()
        assert [(event.user, event.outcome) for event in await daemon.read_events()] == [("user/u", Outcome.OK)]
        assert daemon.count_copies() == 0


async def test_request_waits_for_the_log_when_its_record_differs_from_the_copy(tmp_path):
    async with run_daemon(tmp_path) as daemon:
        request = await daemon.create_bucket()
        with bind_request(daemon.middleware, request):
            record_audit_change("tags", "", "a=b")
        assert await daemon.answer(request)
        assert [event.after for event in await daemon.read_events()] == ["tags=a=b"]


async def test_change_is_logged_when_its_request_fails_after_the_commit(tmp_path):
    async with run_daemon(tmp_path) as daemon:
        request = await daemon.create_bucket()
        request.fail(Unavailable("test.shard", "a shard was not told"))
        await daemon.answer(request)
        assert await daemon.recover_outcomes() == [Outcome.FAILED, Outcome.OK]


@pytest.mark.parametrize("is_applied", [False, True])
async def test_log_says_what_became_of_a_command_with_an_unknown_outcome(tmp_path, is_applied):
    async with run_daemon(tmp_path) as daemon:
        propose = daemon.meta._proposer.propose

        async def lose_answer(group, command, **options):
            if not isinstance(command, CreateBucket):
                return await propose(group, command, **options)
            if is_applied:
                await propose(group, command, **options)
            raise OutcomeUnknown("meta.outcome_unknown", "the answer was lost")

        with patch.object(daemon.meta._proposer, "propose", lose_answer):
            await daemon.answer(await daemon.create_bucket())
        assert await daemon.recover_outcomes() == ([Outcome.FAILED, Outcome.OK] if is_applied else [Outcome.FAILED])


async def test_request_waits_for_the_log_when_others_have_left_too_many_copies(tmp_path, monkeypatch):
    monkeypatch.setattr(copies, "COPIES_MAX", 1)
    async with run_daemon(tmp_path) as daemon:
        await daemon.meta.control(SetRecord(path=f"{COPIES}other", body=b"x"), deadline=soon())
        assert await daemon.answer(await daemon.create_bucket())
        assert daemon.count_copies() == 1


async def test_strict_and_refused_changes_leave_no_copy(tmp_path):
    async with run_daemon(tmp_path) as daemon:
        assert await daemon.answer(await daemon.create_bucket(audit=Audit.STRICT))
        assert await daemon.answer(await daemon.create_bucket())
        assert [event.outcome for event in await daemon.read_events()] == [Outcome.OK, Outcome.FAILED]
        assert daemon.count_copies() == 0


async def test_request_waits_for_the_log_until_the_upgrade_is_finalized(tmp_path):
    async with run_daemon(tmp_path) as daemon:
        with patch.object(daemon.meta, "version", return_value=gates.COMBINED_BUCKET_COMMANDS - 1):
            request = await daemon.create_bucket()
        assert await daemon.answer(request)
        assert daemon.count_copies() == 0


@pytest.mark.parametrize(
    "command",
    [
        CreateBucket(name="b", owner="u", profile="none", audit=COPY),
        SetBucketDocument(bucket="b", kind="k", document=b"", audit=COPY),
        SetBucketDocument(
            bucket="b", kind="k", document=b"", history=HistoryUpdate(kind="h", document=b"", replaces=b"")
        ),
        FinishDeleteBucket(name="b", epoch=1, audit=COPY),
        FinishDeleteBucket(name="b", epoch=1, records=(SetRecord(path="a/b", body=b"1"),)),
    ],
)
def test_combined_commands_need_their_gate(command):
    assert needed_version(command) == gates.COMBINED_BUCKET_COMMANDS
