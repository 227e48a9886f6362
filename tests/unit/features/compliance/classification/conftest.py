"""The real object service with a screen, over a shelf of blocks."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.features.compliance.classification.write_screen import WriteScreen
from dwd.objects.service import ObjectService
from dwd.runtime.clock import SystemRng
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.features.classification import OWNER


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ObjectNode]:
    async with object_node(tmp_path) as plain:
        parts = plain.context
        screen = WriteScreen(meta=plain.meta, threads=parts.hashing, tasks=parts.tasks, clock=CLOCK, rng=SystemRng())
        context = replace(parts, screen=screen)
        made = replace(plain, context=context, service=ObjectService(context))
        await made.service.create_bucket(OWNER, "bkt", deadline=soon())
        yield made
