"""A row that no key opens costs a backup that one version."""

from dataclasses import replace
from typing import Any

import pytest

from dwd.features.backup.capture.status import read_policy_status
from dwd.features.backup.catalogue.entries import gaps
from dwd.meta.core.shard.changelog import read
from tests.unit.features.backup.maintenance.conftest import Keep

DAMAGE = {
    "inline bytes": lambda image: replace(image, inline=image.inline[:-1] + bytes([image.inline[-1] ^ 1])),
    "key": lambda image: replace(image, content=replace(image.content, sealing=b"\xff")),
}


@pytest.mark.parametrize("what", DAMAGE)
async def test_runs_and_the_archive_go_on_when_a_row_is_damaged(
    keep: Keep, monkeypatch: pytest.MonkeyPatch, what: str
) -> None:
    def damaged(*arguments: Any) -> Any:
        image = sound(*arguments)
        return DAMAGE[what](image) if image.key.startswith("bad") else image

    sound = read._decode_image
    monkeypatch.setattr(read, "_decode_image", damaged)
    await keep.retain(continuous=True)
    await keep.put("bad", b"small")
    await keep.put("good")
    assert "1 unreadable version, such as apples/'bad'" in (await keep.node.run("backup.run", policy="p")).error
    await keep.put("bad too", b"small")
    view = await (await keep.reader()).view_at(await keep.ship("later"))
    found = {one.name.key: one.lacks_data async for one in view.versions()}
    assert found == {"bad": True, "bad too": True, "good": False, "later": False}
    assert not [kept async for kept in gaps(keep.parts, "r").each()]
    await keep.retain()
    assert "2 unreadable versions" in (await keep.node.run("backup.run", policy="p")).error
    assert "2 unreadable versions, such as apples/'bad'" in await keep.done("backup.run", policy="p")
    assert "were not backed up" in "".join((await read_policy_status(keep.parts, "p", keep.policy)).alarms)
