"""A client over two and three shards: what belongs where, and listings that nobody can tell from those of one shard."""

from collections import Counter
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from dwd.meta.core.control.rows import shard_key
from dwd.meta.core.shard.commands import CreateUpload, PutObject
from dwd.meta.core.shard.queries import HeadObject, ListObjects, ListUploads
from dwd.meta.usage import iter_bucket_usage
from tests.support.meta.shards import KEYS, STARTS, Shards

PREFIXES = ("", "a", "t", "t/", "t/t", "tz", "none")


@pytest.fixture(scope="module", params=[2, 3, 4])
def shards(request: Any, tmp_path_factory: Any) -> Iterator[Shards]:
    made = Shards(tmp_path_factory.mktemp("shards"), STARTS[request.param])
    for bucket in ("a", "b", "c"):
        for key in KEYS if bucket == "b" else ("z",):
            group = made.client.view.group_of(bucket, key)
            made.groups[group].send(PutObject(bucket=bucket, key=key, bucket_epoch=1, size=1, etag="e", inline=b"x"))
    for at, key in enumerate(KEYS[::3]):
        group = made.client.view.group_of("b", key)
        made.groups[group].send(CreateUpload(bucket="b", key=key, bucket_epoch=1, upload=f"{at:032x}"))
    yield made
    made.close()


def rolled(keys: list[str], prefix: str, delimiter: str) -> list[str]:
    """What a listing shows, objects as they are and common prefixes with a leading >."""
    shown: list[str] = []
    for key in keys:
        if not key.startswith(prefix):
            continue
        at = key.find(delimiter, len(prefix)) if delimiter else -1
        item = key if at < 0 else ">" + key[: at + 1]
        if item not in shown[-1:]:
            shown.append(item)
    return shown


async def test_keys_are_found_where_they_belong(shards: Shards) -> None:
    for key in KEYS:
        found = await shards.client.read(HeadObject(bucket="b", key=key), deadline=0)
        assert found.object is not None


@pytest.mark.parametrize("limit", [1, 2, 3, 7, 1000])
@pytest.mark.parametrize(("prefix", "delimiter"), list(product(PREFIXES, ["", "/"])))
async def test_pages_add_up_to_the_listing_of_one_shard(
    shards: Shards, prefix: str, delimiter: str, limit: int
) -> None:
    seen: list[str] = []
    after, truncated = "", True
    while truncated:
        query = ListObjects(bucket="b", prefix=prefix, delimiter=delimiter, after=after, limit=limit)
        page = await shards.client.list_objects(query, deadline=0)
        assert len(page.objects) + len(page.prefixes) <= limit
        items = sorted([(o.key.encode(), o.key) for o in page.objects] + [(p.encode(), ">" + p) for p in page.prefixes])
        seen += [item for _, item in items]
        truncated = page.truncated
        assert page.next_after > after if truncated else page.next_after == "", "every page goes on"
        after = page.next_after
    assert seen == rolled(KEYS, prefix, delimiter)


@pytest.mark.parametrize("limit", [1, 4, 1000])
@pytest.mark.parametrize(("prefix", "delimiter"), list(product(["", "t", "t/"], ["", "/"])))
async def test_pages_of_uploads_add_up_too(shards: Shards, prefix: str, delimiter: str, limit: int) -> None:
    seen: list[str] = []
    after, upload, truncated = "", "", True
    while truncated:
        query = ListUploads(
            bucket="b", prefix=prefix, delimiter=delimiter, after_key=after, after_upload=upload, limit=limit
        )
        page = await shards.client.list_uploads(query, deadline=0)
        items = sorted(
            [(u.key.encode(), u.key, u.upload) for u in page.uploads]
            + [(p.encode(), ">" + p, "") for p in page.prefixes]
        )
        seen += [item for _, item, _ in items]
        truncated = page.truncated
        if items:
            after, upload = items[-1][0].decode(), items[-1][2]
        assert items or not truncated
    assert seen == rolled(KEYS[::3], prefix, delimiter)


async def test_only_the_shards_of_the_prefix_are_asked(shards: Shards) -> None:
    shards.asked.clear()
    await shards.client.list_objects(ListObjects(bucket="b", prefix="a"), deadline=0)
    assert shards.asked == [shards.client.view.group_of("b", "a")]
    shards.asked.clear()
    await shards.client.list_objects(ListObjects(bucket="c"), deadline=0)
    assert set(shards.asked) == {shards.client.view.group_of("c", "z")}


async def held(shards: Shards, *buckets: str) -> dict[str, int]:
    found = Counter[str]()
    async for one in iter_bucket_usage(shards.client, buckets, deadline=0):
        found[one.bucket] += one.objects
    return dict(found)


async def test_usage_is_that_of_all_shards(shards: Shards) -> None:
    assert await held(shards, "a", "b", "none") == {"a": 1, "b": len(KEYS)}
    assert await held(shards) == {}


@pytest.mark.slow
async def test_usage_of_many_buckets_takes_few_questions(tmp_path: Path) -> None:
    """Neither one for each of them, nor one for each page of what others hold."""
    shards = Shards(tmp_path, (b"", shard_key("m", "")))
    names = [f"{letter}{number:04}" for letter in "bn" for number in range(1_100)]
    for name in names:
        group = shards.client.view.group_of(name, "k")
        shards.groups[group].send(PutObject(bucket=name, key="k", bucket_epoch=1, size=1, etag="e", inline=b"x"))
    for wanted, questions in ((names, 4), (["b0500"], 1), (["b0000", "b1099"], 2), (names[:1_000], 1)):
        shards.asked.clear()
        assert await held(shards, *reversed(wanted)) == dict.fromkeys(wanted, 1)
        assert len(shards.asked) == questions
    shards.close()
