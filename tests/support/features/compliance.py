"""Samples for compliance checks, retention and disposal."""

from dwd.base.formats.compliance import CheckFinding, Scope, State
from dwd.base.ids import DeviceId
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.features.classification import ADMIN

DISK = DeviceId(7)


async def destroy(node: ObjectNode, key: str, version: str = "null") -> None:
    await node.service.delete_version(ADMIN, "bkt", key, version, bypass=True, deadline=soon())


BROKEN = CheckFinding(state=State.VIOLATED, why="it is broken")


class Told:
    """A check that does as it is told."""

    def __init__(self) -> None:
        self.finding: CheckFinding | None = None
        self.failure: Exception | None = None
        self.tests = 0

    async def probe(self, _scope: Scope) -> CheckFinding | None:
        return self.finding

    async def self_test(self, _scope: Scope) -> str:
        self.tests += 1
        if self.failure:
            raise self.failure
        return "it was refused"
