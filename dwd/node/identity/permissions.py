"""Restricts the node's keys to their owner at every start."""

import structlog

from dwd.net.pki.identity import NODE_FILE, SEALING_FILE
from dwd.runtime.config.paths import Paths
from dwd.runtime.private_files import make_private

_OPERATOR_FILES = ("operator.key", "operator.pem", "cluster.json", "s3.json")
_log = structlog.get_logger("dwd.node")


def restrict_keys(paths: Paths) -> None:
    """Restricts the node's keys, and the first operator's if they are still where `dwd init` puts them."""
    changed = make_private((paths.identity / NODE_FILE, paths.identity / SEALING_FILE, paths.keyring))
    if changed:  # otherwise the operator's files were opened on purpose
        changed += make_private(paths.identity.parent / "operator" / name for name in _OPERATOR_FILES)
        _log.warning(
            "keys were open to other users, and are now private",
            files=[str(path) for path in changed],
            hint="if others use this machine, rotate the keys",
        )
