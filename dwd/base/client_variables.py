"""The environment variables that point S3 clients at a cluster."""

import shlex
from collections.abc import Mapping

CONTEXT_VARIABLE = "DWCTL_CLUSTER"
"""Names the cluster that dwctl talks to."""
STALE = ("AWS_PROFILE", "AWS_SESSION_TOKEN", "AWS_ENDPOINT_URL_S3")
"""The variables to unset, because they may be left over from another AWS account.

They would override the variables that dwd sets, or make request signatures invalid.
"""


def s3_variables(s3: Mapping[str, str]) -> dict[str, str]:
    """Returns the AWS environment variables for the "s3" entry of a cluster.json. They include the secret key."""
    return {
        "AWS_ACCESS_KEY_ID": s3["access_key"],
        "AWS_SECRET_ACCESS_KEY": s3["secret_key"],
        "AWS_ENDPOINT_URL": s3["endpoint"],
        "AWS_REGION": s3["region"],
        "AWS_DEFAULT_REGION": s3["region"],
        **({"AWS_CA_BUNDLE": s3["ca_bundle"]} if s3.get("ca_bundle") else {}),
    }


def format_shell_exports(variables: Mapping[str, str]) -> list[str]:
    """Returns the lines that set the variables in a POSIX shell."""
    return [f"unset {' '.join(STALE)}", *(f"export {name}={shlex.quote(value)}" for name, value in variables.items())]
