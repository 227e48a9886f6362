"""Defines the `[upgrade]` section of dwd.toml.

The section names a program that the daemon runs, so it must not be changeable through any API.
"""

from pathlib import Path

from pydantic import Field

from dwd.runtime.config.sections import Section


class Upgrade(Section):
    """How to upgrade nodes that run without a supervisor."""

    hook: Path | None = Field(
        default=None,
        description=(
            "Program that installs a release on a node and restarts its daemon. Its arguments are the node name, "
            "the release and the node's host. Any node may run an upgrade, so set this on all nodes."
        ),
    )
