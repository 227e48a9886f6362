"""A user gains no right by creating a bucket. If it came from MinIO, it is not even recorded as the owner."""

from pathlib import Path

from tests.support.fakes.iam import DENIED, OK, iam_world, policy


async def test_only_policies_decide_on_a_new_bucket(tmp_path: Path) -> None:
    document = policy(("Allow", "CreateBucket", "*"), ("Allow", "PutObject", "*"))
    async with iam_world(tmp_path) as world:
        ann = await world.user("ann", no_new_buckets=True)
        await world.admin("PutIamPolicy", name="drop", document=document)
        await world.admin("AttachIamPolicy", name="drop", users=["ann"])
        for bucket, is_moved in (("owned", False), ("shared", True)):
            await world.admin("SetUser", name="ann", minio_compatible=is_moved)
            again = "BucketAlreadyOwnedByYou" if is_moved else OK
            assert [await ann.code("create_bucket", Bucket=bucket) for _ in range(2)] == [OK, again]
            assert (await ann.put(f"{bucket}/k"), await ann.get(f"{bucket}/k")) == (OK, DENIED)
