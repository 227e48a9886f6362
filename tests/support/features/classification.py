"""What the tests of classification do to the bucket "bkt"."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from dwd.base.errors import DwError
from dwd.base.formats.classification import DataClass, Hold, Retention
from dwd.base.ids import GroupId, JobId
from dwd.features.compliance.classification.classifier import Classifier
from dwd.features.compliance.classification.core.changes import Selector
from dwd.meta.core.control.commands import ControlCommand, CreateJob, SetSetting
from dwd.meta.core.control.job_rows import arguments_of, plan_hash
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import ShardCommand
from dwd.meta.jobs.kinds import JobPlan
from dwd.objects.bodies import GivenBody
from dwd.objects.values import Caller, ObjectHeaders, ObjectInfo, VersionRequest
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.fakes.solo_job import SoloJob

OWNER = Caller(user="u", access_key="k", admin=False)
ADMIN = Caller(user="u", access_key="k", admin=True)
CARD = "4111111111111111"
MASKED = "411111******1111"


class Job(SoloJob):
    """Its proposals take effect."""

    node: ObjectNode

    async def control(self, command: ControlCommand) -> Receipt:
        return await self.node.meta.control(command, deadline=soon())

    async def shard(self, group: GroupId, command: ShardCommand) -> Receipt:
        return await self.node.meta.shard(group, command, deadline=soon())


@contextmanager
def refused(code: str) -> Iterator[pytest.ExceptionInfo[DwError]]:
    with pytest.raises(DwError) as caught:
        yield caught
    assert caught.value.code == code


async def put(node: ObjectNode, key: str, data: bytes = b"x", **tags: str) -> ObjectInfo:
    return await node.service.put(OWNER, "bkt", key, GivenBody(data), headers=ObjectHeaders(tags=tags), deadline=soon())


async def keys(node: ObjectNode) -> list[str]:
    page = await node.service.list_versions(OWNER, VersionRequest(bucket="bkt"), deadline=soon())
    return [one.object.key + ("!" if one.marker else "") for one in page.versions]


async def setting(node: ObjectNode, name: str, value: str = "on") -> None:
    await node.meta.control(SetSetting(name=name, value=value), deadline=soon())


async def label(
    node: ObjectNode, name: str, prefix: str = "", tag: tuple[str, str] | None = None, *, lower: bool = False
) -> None:
    await Classifier(node.context).set_label("bkt", Selector(prefix=prefix, tag=tag), DataClass(name), lower=lower)


async def hold(node: ObjectNode, name: str) -> None:
    await Classifier(node.context).place_hold("", Hold(name="case", data_class=DataClass(name), everywhere=True))


async def retain(node: ObjectNode, name: str, seconds: int = 86_400, *, shorten: bool = False) -> None:
    retention = Retention(data_class=DataClass(name), seconds=seconds, everywhere=True)
    await Classifier(node.context).set_retention("", retention, shorten=shorten)


async def start_restore(node: ObjectNode, **arguments: str) -> JobId:
    """Makes the row of a job that nobody runs."""
    said, plan = arguments_of({"repo": "r", **arguments}), JobPlan(steps=("restore",), lines=())
    command = CreateJob(
        kind="backup.restore",
        arguments=said,
        plan=plan,
        plan_hash=plan_hash("backup.restore", said, plan),
        asked_by="op",
    )
    return JobId((await node.meta.control(command, deadline=soon())).count)
