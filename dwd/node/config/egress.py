"""Defines the `[egress]` section of dwd.toml."""

import os
from pathlib import Path
from typing import Annotated

from pydantic import BeforeValidator, Field

from dwd.net.http.egress_config import AUTO, VARIABLE_PREFIX, EgressConfig, load_egress_config, set_egress_config
from dwd.runtime.config.sections import Section, split_list


class Egress(Section):
    """Outgoing HTTP requests: remotes, pagers, webhooks, SIEMs, time stamps, OIDC, Vault and advisories."""

    proxy: str = Field(
        default=AUTO,
        repr=False,
        description=(
            "URL of an HTTP proxy, like http://proxy.example.com:3128. environment: follow https_proxy, http_proxy "
            "and no_proxy. auto: follow them only for advisories, and for HTTPS to outside names that this machine "
            "cannot resolve. none: use no proxy."
        ),
        json_schema_extra={"secret": True},
    )
    proxy_credentials_file: Path | None = Field(
        default=None, description="File with USER:PASSWORD for the proxy's Basic authentication."
    )
    no_proxy: Annotated[tuple[str, ...], BeforeValidator(split_list)] = Field(
        default=(),
        max_length=256,
        description=(
            "Domains, addresses and networks that are reached without the proxy, as loopback always is. "
            "Comma-separated in an environment variable."
        ),
    )
    ca_file: Path | None = Field(
        default=None, description="CA certificates (PEM) that outgoing connections trust in addition to the system's."
    )

    def load(self) -> EgressConfig:
        """Checks the section, and reads the files that it names. Raises InvalidArgument."""
        files = {"PROXY_CREDENTIALS_FILE": self.proxy_credentials_file, "CA_FILE": self.ca_file}
        values = {"PROXY": self.proxy, "NO_PROXY": ",".join(self.no_proxy)}
        values |= {key: str(path.absolute()) if path else "" for key, path in files.items()}
        return load_egress_config({**os.environ, **{VARIABLE_PREFIX + key: value for key, value in values.items()}})

    def apply(self) -> None:
        """Makes this process's requests follow the section. Raises InvalidArgument."""
        set_egress_config(self.load())
