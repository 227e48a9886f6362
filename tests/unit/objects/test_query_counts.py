"""Requests for buckets and multipart uploads ask the metadata groups only what they need."""

import json
from contextlib import contextmanager
from unittest.mock import patch

from dwd.base.writers import Writer
from dwd.meta.core.shard.trash.commands import GetTrashTotals
from dwd.meta.store.database import SqliteTx
from dwd.objects.access.document import read_new_policy
from dwd.objects.bodies import GivenBody
from dwd.objects.documents import store_document
from dwd.objects.trash import keep_deleted_buckets
from dwd.objects.values import CompletedPart, ObjectHeaders
from tests.support.fakes.regions import USER
from tests.support.meta.one_bucket import BUCKET, run_story


@contextmanager
def expect_queries(store, *names):
    with patch.object(store.meta._router, "answer", wraps=store.meta._router.answer) as answer:
        yield
    assert tuple(type(call.args[1]).__name__ for call in answer.call_args_list) == names


def test_requests_make_no_needless_query(tmp_path):
    async def story(store):
        objects, soon = store.objects, store.site.soon
        keep_deleted_buckets(store.site.context)
        with expect_queries(store, "GetBucketDocuments"):
            await store_document(store.site.context, BUCKET, "cors", b"new", writer=Writer("ann"), deadline=soon())
            assert await objects.list_bucket_page(USER, limit=10_000, deadline=soon())
        with expect_queries(store, "GetUpload", "ListParts"):
            upload = await store.begin_upload("a")
            part = await objects.put_part(USER, BUCKET, "a", upload, 1, GivenBody(b"x"), deadline=soon())
            parts = (CompletedPart(number=1, etag=part.etag),)
            await objects.complete_upload(USER, BUCKET, "a", upload, parts, deadline=soon())
        await store.delete("a")
        with expect_queries(store, "GetBucket", "GetUsage", "GetBucket", "GetTrashTotals"):
            await objects.delete_bucket(USER, BUCKET, deadline=soon())
        assert not await objects.list_bucket_page(USER, limit=10_000, deadline=soon())

    run_story(tmp_path, story)


def test_trash_totals_take_two_statements_for_each_bucket(tmp_path):
    async def story(store):
        objects, soon, counts = store.objects, store.site.soon, []
        for name in ("first", "second"):
            await objects.create_bucket(USER, name, deadline=soon())
            await objects.put(USER, name, "a", GivenBody(b"x"), headers=ObjectHeaders(), deadline=soon())
            await objects.delete(USER, name, "a", deadline=soon())
            with (
                patch.object(SqliteTx, "row", autospec=True, side_effect=SqliteTx.row) as row,
                patch.object(SqliteTx, "rows", autospec=True, side_effect=SqliteTx.rows) as rows,
            ):
                await store.ask_all(GetTrashTotals())
            counts.append(row.call_count + rows.call_count)
        assert counts[1] - counts[0] == 2

    run_story(tmp_path, story)


def test_new_policy_pauses_only_between_statements():
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
    policies = (json.dumps({"Statement": [statement] * count}).encode() for count in (1, 3))
    assert [len(list(read_new_policy(policy, BUCKET))) for policy in policies] == [0, 4]
