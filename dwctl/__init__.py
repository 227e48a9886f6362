"""dwctl: the command line that operates a dwd cluster."""

import dwd  # noqa: F401 - it installs the finder of former module paths
