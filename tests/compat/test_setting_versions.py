"""A setting that the last release lacks declares the version from which it may be set."""

import lzma

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.releases import THIS_SERIES
from tests.compat.releases import KEPT, RELEASES, SURFACE


def test_only_a_new_setting_declares_a_version() -> None:
    surface = lzma.decompress((KEPT / RELEASES[-1] / SURFACE).read_bytes()).decode().splitlines()
    released = {line.split()[1] for line in surface if line.startswith("setting ")}
    expected = {name: 0 if name in released else THIS_SERIES.version for name in CATALOGUE}
    declared = {name: setting.since for name, setting in CATALOGUE.items()}
    assert declared == expected, "a new setting needs `since=gates.NAME`, and a released one needs none"
