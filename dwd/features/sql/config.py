"""The section of dwd.toml for clients of PostgreSQL."""

from __future__ import annotations

from pydantic import Field

from dwd.runtime.config.sections import Section
from dwd.runtime.config.values import Address


class Postgres(Section):
    """The door for clients of PostgreSQL, such as psql and Grafana. `dwctl sql` and REST work without it."""

    enabled: bool = Field(default=False, description="Whether this node opens the door.")
    listen: Address = Field(
        default=Address(host="127.0.0.1", port=7432),
        description="Any other address than loopback needs [tls] postgres_certificate, or tls_proxy.",
    )
    tls_proxy: bool = Field(
        default=False,
        description="Let other machines connect without TLS: where something in front of this listener does it.",
    )
    connections_max: int = Field(
        default=128,
        ge=8,
        le=2_048,
        description="Three quarters of them may be sessions, and one user may have half of those. The rest is kept "
        "for clients that sign in or cancel.",
    )
    idle_minutes: int = Field(
        default=60, ge=1, le=10_080, description="A session ends when its client has sent nothing for so long."
    )
    infer_parameter_types: bool = Field(
        default=True,
        description="Describe parameters with their inferred types, as PostgreSQL does. Switch it off for programs "
        "that give asyncpg every value as text. A session overrides it with dwd.infer_parameter_types.",
    )
