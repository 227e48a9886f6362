"""Where the files of each release are kept. They never change once they are written (docs/upgrades.md)."""

from pathlib import Path

from dwd.base.releases import parse_releases

KEPT = Path(__file__).with_name("kept")
RELEASES = [str(release) for release in parse_releases(path.name for path in KEPT.iterdir())]
SURFACE = "surface.txt.xz"
STATE_HASHES = "state-hashes.json"
"""What `tests.compat.replay` printed with the code of the release, for all stores that were kept by then."""
DATA = "data.tar.xz"
"""A store that the release has founded, with its backup. Every release has one."""
UNFINALIZED = "unfinalized.tar.xz"
"""The store of the release before, which this one has run without finalizing it."""
UPGRADED = "upgraded.tar.xz"
"""The store of release 1.1, which this release has finalized."""
THREE_NODES = "three-nodes.tar.xz"
"""A cluster that the release has founded. One of its nodes has missed the last writes."""
STORES = [f"{release}/{path.name}" for release in RELEASES for path in sorted((KEPT / release).glob("*.tar.xz"))]
"""The archives of all kept stores, relative to KEPT."""
