"""The section of dwd.toml for a node that is a pod."""

from __future__ import annotations

from pathlib import Path

from pydantic import Field

from dwd.runtime.config.sections import Section


class Kubernetes(Section):
    """For a node that is a pod of the Helm chart, which writes this section."""

    stateful_set: str = Field(
        default="",
        pattern=r"^([a-z0-9][a-z0-9-]{0,51})?$",
        description="The StatefulSet that this pod belongs to. Empty: the node never calls Kubernetes.",
    )
    account_dir: Path = Field(
        default=Path("/var/run/secrets/kubernetes.io/serviceaccount"),
        description="Where the pod finds its token, its namespace and the authority of the API server.",
    )
