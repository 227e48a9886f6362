"""A real control in this process, with a clock of its own for what is due."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.meta.client import MetaClient
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_nodes import CLOCK
from tests.support.fakes.object_node import object_node


class Calendar(ManualClock):
    """Its date moves by hand. Deadlines go by the real clock, as control's do."""

    def monotonic(self) -> float:
        return CLOCK.monotonic()


@pytest.fixture
def clock() -> Calendar:
    made = Calendar()
    made.set_unix_ms(CLOCK.unix_ms())
    return made


@pytest.fixture
async def meta(tmp_path: Path) -> AsyncIterator[MetaClient]:
    async with object_node(tmp_path) as node:
        yield node.meta
