"""Changes accounts in a federation, and heals its links."""

import pytest

from dwd.meta.core.control import commands as c
from dwd.meta.core.control.commands import SetBucketDocument
from dwd.regions.accounts import sender
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, Site, World, later


@pytest.fixture(autouse=True)
def short_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sender, "RETRY_SECONDS", 0.05)
    monkeypatch.setattr(sender.AccountSender, "idle_seconds", 0.05)


async def do(site: Site, *commands: c.ControlCommand) -> None:
    for command in commands:
        await site.meta.control(command, deadline=soon())
        await later()


async def heal(world: World) -> None:
    world.wires.heal()
    await world.converge()


def document(kind: str, text: bytes) -> SetBucketDocument:
    return SetBucketDocument(bucket=BUCKET, kind=kind, document=text, fenced=False)
