"""The forms for rules and tags, and the conditional calls behind the console's changes."""

from dataclasses import replace
from pathlib import Path

import pytest

from dwd.api.admin.context import OPERATOR
from dwd.api.admin.rpc.browsing import BrowsingServicer
from dwd.api.console.forms import cors, lifecycle, tags
from dwd.api.s3.core.cors import CorsRule
from dwd.api.s3.core.tagging import tags_document
from dwd.api.s3.rpc.bucket_configuration import BucketConfigurationServicer
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.seen import hash_seen
from dwd.base.units import DAY_MS
from dwd.base.versions import Versioning
from dwd.objects.core.lifecycle_rules import Filter, Move, Rule, Tag, When
from dwd.pb.admin.v1.browsing_pb2 import DeleteListedObjectRequest, ListObjectVersionsRequest
from dwd.pb.admin.v1.bucket_configuration_pb2 import BucketDocumentRequest
from dwd.runtime.turns import run_in_steps
from tests.support.fakes.iam import iam_world
from tests.support.fakes.meta_nodes import soon

OLD_RULE = Rule(id="old", old_form=True, filter=Filter(prefix=""), sweeps_markers=False, abort_days=3)
FULL_RULE = Rule(
    id=" <all> ",
    enabled=False,
    filter=Filter(prefix=" a\r\n", tags=(Tag(key="k"),), larger_than=0, smaller_than=2**40 + 1),
    expires=When(unix_ms=30_000 * DAY_MS),
    moves=(Move(when=When(unix_ms=20_000 * DAY_MS), storage_class="GLACIER"),),
    noncurrent_days=9,
    noncurrent_kept=2,
    noncurrent_moves=(Move(when=When(days=0), storage_class="STANDARD_IA", kept=1),),
)


@pytest.mark.parametrize(
    ("form", "entry"),
    [
        *((lifecycle.FORM, rule) for rule in (OLD_RULE, FULL_RULE, Rule(id="markers", sweeps_markers=True))),
        (
            cors.FORM,
            CorsRule(
                rule_id="r",
                origins=("a, b", "*"),
                methods=("PUT", "GET"),
                headers=("*",),
                exposed=("ETag",),
                max_age_seconds=0,
            ),
        ),
        (tags.FORM, (" k&", "a\nb")),
    ],
)
async def test_entry_is_unchanged_when_its_form_is_saved_untouched(form, entry) -> None:
    posted = {
        f"{name}.{number}.{column}": text
        for name, rows in form.fill(entry).items()
        for number, row in enumerate(rows)
        for column, text in enumerate(row)
        if "\n" not in text
    }
    document = await run_in_steps(form.write([form.parse(posted, entry)]))
    assert list(await run_in_steps(form.read(document))) == [entry]
    assert len(form.summarize(entry)) == len(form.columns)


async def test_rule_in_the_old_syntax_keeps_a_new_condition() -> None:
    rule = replace(FULL_RULE, old_form=True)
    document = await run_in_steps(lifecycle.FORM.write([OLD_RULE, rule]))
    assert await run_in_steps(lifecycle.FORM.read(document)) == (replace(OLD_RULE, old_form=False), FULL_RULE)


@pytest.mark.parametrize(
    ("posted", "message"),
    [
        ({"expires.0.0": "1", "cleanup.0.1": "on"}, "cannot both"),
        ({"noncurrent.0.1": "3"}, "deletes none"),
        ({"noncurrent_moves.0.2": "GLACIER"}, "has no time"),
        ({"cleanup.0.0": "-1"}, "cannot be '-1'"),
        ({"filter.0.0": "\x01"}, "control character"),
    ],
)
def test_input_is_rejected_when_the_xml_would_lose_it(posted: dict[str, str], message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        lifecycle.FORM.parse(posted, None)


async def test_document_is_kept_when_it_changes_during_or_before_a_save(tmp_path: Path, monkeypatch) -> None:
    async with iam_world(tmp_path) as world:
        objects, store = world.node.service, world.node.service.set_document

        async def store_second(*arguments, **options) -> None:
            await store(OPERATOR, "one", "tagging", b"by=other", deadline=soon())
            await store(*arguments, **options)

        monkeypatch.setattr(objects, "set_document", store_second)
        request = BucketDocumentRequest(
            bucket="one", kind="tagging", document=tags_document({"by": "me"}), seen_sha256=hash_seen("")
        )
        for message in ("modified concurrently", "since it was read"):
            with pytest.raises(Conflict, match=message):
                await BucketConfigurationServicer(objects, OPERATOR, soon).SetBucketConfiguration(request, None)
        assert await objects.document(OPERATOR, "one", "tagging", deadline=soon()) == b"by=other"


async def test_null_version_is_deleted_only_as_it_was_listed(tmp_path: Path) -> None:
    async with iam_world(tmp_path) as world:
        await world.node.service.set_versioning(OPERATOR, "two", Versioning.SUSPENDED, deadline=soon())
        await world.admin("DeleteObject", bucket="two", key="a/k")
        browsing = BrowsingServicer(world.context)
        for bucket in ("one", "two"):
            listing = ListObjectVersionsRequest(bucket=bucket)
            for listed in (await browsing.ListObjectVersions(listing, None)).versions:
                request = DeleteListedObjectRequest(bucket=bucket, key=listed.key, version="null", seen_etag="other")
                with pytest.raises(Conflict):
                    await browsing.DeleteListedObject(request, None)
                request.seen_etag = listed.etag
                assert (await browsing.DeleteListedObject(request, None)).existed
            assert not (await browsing.ListObjectVersions(listing, None)).versions
