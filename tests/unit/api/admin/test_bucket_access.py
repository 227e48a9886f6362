"""The BucketAccess service over a real object service: what it explains, shows and sets."""

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.context import OPERATOR
from dwd.api.admin.rpc.bucket_access import BucketAccessServicer
from dwd.base.errors import DwError
from dwd.meta.core.control.commands import CreateUser
from dwd.net.rpc.guard import bind_caller
from dwd.objects.values import Caller
from dwd.pb.admin.v1 import access_pb2 as pb
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import object_node
from tests.unit.api.admin.settings.desk import operator

NOBODY: Any = None
ANN = Caller(user="ann", access_key="", admin=False)
POLICY = {
    "Version": "2012-10-17",
    "Statement": {
        "Sid": "office",
        "Effect": "Allow",
        "Principal": {"AWS": "bob"},
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::data/*",
        "Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}},
    },
}


async def test_access_is_explained_shown_and_set_for_new_buckets(tmp_path: Path) -> None:
    async with object_node(tmp_path) as node:
        for name in ("ann", "bob"):
            await node.meta.control(CreateUser(name=name), deadline=soon())
        context: Any = SimpleNamespace(meta=node.meta, objects=node.service, clock=CLOCK, deadline=soon)
        service = BucketAccessServicer(context)
        await node.service.create_bucket(ANN, "data", deadline=soon())
        await node.service.access.set_policy(OPERATOR, "data", json.dumps(POLICY).encode(), deadline=soon())

        async def ask(user: str, action: str, key: str = "", **conditions: str) -> str:
            told = {name.replace("_", ":"): value for name, value in conditions.items()}
            request = pb.ExplainAccessRequest(user=user, action=action, bucket="data", key=key, conditions=told)
            found = await service.ExplainAccess(request, NOBODY)
            return f"{found.allowed} {found.reason} {found.statement}".strip()

        assert await ask("ann", "s3:PutObject", "k") == "True the policy _own-buckets allows it"
        assert await ask("bob", "GetObject", "k", aws_sourceIp="10.1.1.1") == (
            "True the bucket policy allows it office"
        )
        assert await ask("bob", "GetObject", "k") == "False no policy or ACL allows it"
        assert await ask("", "s3:ListBucket") == "False no policy or ACL allows it"
        for wrong in (("eve", "s3:ListBucket"), ("bob", "s3:GetObject"), ("bob", "s3:Get*", "k")):
            with pytest.raises(DwError):
                await ask(*wrong)
        with pytest.raises(DwError, match="condition key"):
            await ask("bob", "s3:ListBucket", aws_colour="red")

        shown = await service.ShowAccess(pb.ShowAccessRequest(bucket="data"), NOBODY)
        assert (shown.owner, shown.ownership, shown.public) == ("ann", "BucketOwnerEnforced", False)
        assert (len(shown.blocked), json.loads(shown.policy)) == (4, POLICY)
        assert [(one.grantee, one.permission) for one in shown.granted] == [("ann", "FULL_CONTROL")]

        assert not (await service.GetNewBuckets(pb.GetNewBucketsRequest(), NOBODY)).classic
        with bind_caller(operator("ann")):
            await service.SetNewBuckets(pb.NewBuckets(classic=True), NOBODY)
        assert (await service.GetNewBuckets(pb.GetNewBucketsRequest(), NOBODY)).classic
        await node.service.create_bucket(ANN, "open", deadline=soon())
        shown = await service.ShowAccess(pb.ShowAccessRequest(bucket="open"), NOBODY)
        assert (shown.ownership, list(shown.blocked), shown.policy) == ("", [], "")
