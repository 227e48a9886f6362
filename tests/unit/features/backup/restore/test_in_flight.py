"""A restore keeps a window of reads in flight."""

import pytest

from dwd.features.backup.restore import instant, version_writer
from tests.support.fakes.in_flight import InFlight
from tests.support.fakes.restore_site import Site
from tests.support.fakes.short_blocks import DATA, force_short_blocks


@pytest.mark.slow
async def test_blocks_are_read_ahead_for_a_restore_and_for_its_clients(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    force_short_blocks(monkeypatch)
    await site.put("k", DATA)
    await site.back_up()
    await site.delete("k")
    restore = InFlight(monkeypatch, version_writer, "fetch_saved_block", after=20, expected=12)
    download = InFlight(monkeypatch, instant, "fetch_saved_block", after=20, expected=8)
    async with site.halted_restore(instant="true") as job:
        assert await site.get("k") == DATA
    await site.proof(job)
    assert await site.get("k") == DATA
    assert (restore.peak, download.peak) == (12, 8)
