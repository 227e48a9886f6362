"""AssumeRole ignores a role that does not exist only for users who came from MinIO."""

from pathlib import Path

from tests.support.fakes.iam import DENIED, OK, iam_world


async def test_placeholder_gives_own_rights_only_to_marked_users_without_roles(tmp_path: Path) -> None:
    placeholder = {"RoleArn": "arn:aws:iam::123456789012:role/unused", "RoleSessionName": "app"}
    real = {**placeholder, "RoleArn": "arn:aws:iam::123456789012:role/etl"}
    async with iam_world(tmp_path) as world:
        await world.admin("CreateUser", name="ann")
        await world.admin("CreateIamRole", name="etl", policies=["readonly"], users=["ann"])
        ann, owner = await world.key("ann"), await world.key("owner")
        assert await owner.code("assume_role", **placeholder) == DENIED
        for name in ("ann", "owner"):
            await world.admin("SetUser", name=name, minio_compatible=True)
        assert await (await owner.session("assume_role", **placeholder)).get("one/a/k") == OK
        assert await owner.code("assume_role", **real) == await ann.code("assume_role", **placeholder) == DENIED
