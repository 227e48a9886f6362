"""Defines the `[kubernetes]` section of dwd.toml, for a node that runs as a pod."""

from pathlib import Path

from pydantic import Field

from dwd.runtime.config.sections import Section


class Kubernetes(Section):
    """Settings for a node that runs as a pod. The Helm chart writes this section."""

    stateful_set: str = Field(
        default="",
        pattern=r"^([a-z0-9][a-z0-9-]{0,51})?$",
        description="StatefulSet that this pod belongs to. If empty, the node never calls Kubernetes.",
    )
    account_dir: Path = Field(
        default=Path("/var/run/secrets/kubernetes.io/serviceaccount"),
        description="Directory with the pod's token, its namespace and the CA certificate of the API server.",
    )
