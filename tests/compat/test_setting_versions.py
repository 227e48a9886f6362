"""Each setting declares the version of the first release that has it."""

from __future__ import annotations

import lzma

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.releases import SERIES, THIS_SERIES, Release
from tests.compat.releases import KEPT, RELEASES, SURFACE


def test_setting_declares_the_first_release_that_has_it() -> None:
    versions = {series.name: series.version for series in SERIES if series.follows}
    expected = dict.fromkeys(CATALOGUE, THIS_SERIES.version)
    for release in reversed(RELEASES):
        for line in lzma.decompress((KEPT / release / SURFACE).read_bytes()).decode().splitlines():
            if line.startswith("setting "):
                expected[line.split()[1]] = versions.get(Release.parse(release).series, 0)
    declared = {name: setting.since for name, setting in CATALOGUE.items()}
    assert declared == expected, "a new setting needs `since=gates.NAME`"
