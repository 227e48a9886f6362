"""Constants that are kept only for programs written against earlier releases.

Those programs import them from the former module paths that `former_paths.txt` lists.
"""

from __future__ import annotations

from dwd.base.releases import Release

FINALIZED = "(finalised at dwd "  # stored text
FIRST_RUNNER = Release(1, 1, 0)
TRIES_MAX = 3
