"""Defines the section of dwd.toml that configures the listener for PostgreSQL clients."""

from pydantic import Field

from dwd.runtime.config.sections import Section
from dwd.runtime.config.values import Address


class Postgres(Section):
    """Listener for PostgreSQL clients, such as psql and Grafana. `dwctl sql` and REST work without it."""

    enabled: bool = Field(default=False, description="Whether this node accepts PostgreSQL connections.")
    listen: Address = Field(
        default=Address(host="127.0.0.1", port=7432),
        description="Address to listen on. A non-loopback address requires [tls] postgres_certificate or tls_proxy.",
    )
    proxy_protocol: bool = Field(
        default=False, description="Require a PROXY protocol header on each connection from [s3] trusted_proxies."
    )
    tls_proxy: bool = Field(
        default=False,
        description=(
            "Allow remote clients to connect without TLS. Use this when a proxy in front of this listener "
            "terminates TLS."
        ),
    )
    connections_max: int = Field(
        default=128,
        ge=8,
        le=2_048,
        description=(
            "Maximum number of connections. Sessions can use three quarters of them, and one user can have half "
            "of those sessions. The rest is reserved for sign-in and cancel requests."
        ),
    )
    idle_minutes: int = Field(
        default=60, ge=1, le=10_080, description="Close a session after its client has been idle for this many minutes."
    )
    infer_parameter_types: bool = Field(
        default=True,
        description=(
            "Describe parameters with their inferred types, as PostgreSQL does. Turn this off for programs that "
            "pass every value to asyncpg as text. A session can override it with dwd.infer_parameter_types."
        ),
    )
