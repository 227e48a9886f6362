"""Reaches the limits of objects and buckets."""

from __future__ import annotations

from perf.limits.cases import Section, expect, expect_refusal
from perf.limits.store import Store

section = Section("Objects and buckets")


@section.case("Tags", store="objects")
def bucket_tags(store: Store) -> str:
    tags = [{"Key": f"{number:02}".ljust(128, "k"), "Value": "v" * 256} for number in range(51)]
    store.s3.create_bucket(Bucket="tagged")
    store.s3.put_bucket_tagging(Bucket="tagged", Tagging={"TagSet": tags[:50]})
    expect("the tags", store.s3.get_bucket_tagging(Bucket="tagged")["TagSet"], tags[:50])
    expect_refusal(lambda: store.s3.put_bucket_tagging(Bucket="tagged", Tagging={"TagSet": tags}), "50")
    return "50 full tags"
