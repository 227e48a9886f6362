"""dwd: the storage daemon of a cluster. docs/architecture.md describes its packages."""

import sys

from dwd.base.former_paths import FormerPathFinder

sys.meta_path.insert(0, FormerPathFinder())
