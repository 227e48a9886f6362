"""Requests for buckets and multipart uploads ask the metadata groups only what they need."""

from __future__ import annotations

from contextlib import contextmanager
from unittest.mock import patch

from dwd.base.writers import Writer
from dwd.objects.bodies import GivenBody
from dwd.objects.documents import store_document
from dwd.objects.trash import keep_deleted_buckets
from dwd.objects.values import CompletedPart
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
