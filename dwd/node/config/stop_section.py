"""The section `[stop]` of dwd.toml."""

from __future__ import annotations

from pydantic import Field

from dwd.runtime.config.sections import Section


class Stop(Section):
    """What the daemon does between SIGTERM and its end. Let its supervisor wait 15 s longer than both times."""

    notice_seconds: float = Field(
        default=0.0,
        ge=0,
        le=300,
        description="How long it takes new connections while /health/ready fails already. Behind a load balancer, "
        "set the time that its checks need to notice.",
    )
    drain_seconds: float = Field(
        default=30.0, ge=1, le=3_600, description="How long requests in progress may then take before they are cut."
    )
