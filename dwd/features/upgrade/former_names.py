"""Names that only programs of earlier releases use. They import them from the modules in `former_paths.txt`."""

from __future__ import annotations

from dwd.base.releases import Release

FINALIZED = "(finalised at dwd "  # stored text
FIRST_RUNNER = Release(1, 1, 0)
TRIES_MAX = 3
