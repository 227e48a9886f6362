"""The section `[upgrade]` of dwd.toml. It names a program, so no call may set it (ADR 0112)."""

from __future__ import annotations

from pathlib import Path

from pydantic import Field

from dwd.runtime.config.sections import Section


class Upgrade(Section):
    """How nodes change their binary, where they have no supervisor. Release 1.0 refuses this section."""

    hook: Path | None = Field(
        default=None,
        description="A program that installs a release on a node and restarts its daemon. It is called with the node's "
        "name, the release and the node's host. Any node may run an upgrade, so set it on all.",
    )
