from collections.abc import AsyncIterator

import pytest

from tests.unit.api.console.rig import Rig, console


@pytest.fixture
async def rig() -> AsyncIterator[Rig]:
    async with console() as made:
        yield made
