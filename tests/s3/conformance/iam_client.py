"""Sets up the suite's STS tests with dwctl, because they create OIDC providers, which dwd's IAM API does not.

`DWD_S3_DWCTL` is the command line of dwctl, as JSON. This module imports nothing of dwd.
"""

import json
import os
import subprocess
from typing import Any

PROVIDER = "suite"
"""The one OIDC provider, which exists before the suite starts."""
DONE = {"ResponseMetadata": {"HTTPStatusCode": 200}}


def dwctl(*arguments: str, text: str = "") -> None:
    command = [*json.loads(os.environ["DWD_S3_DWCTL"]), *arguments]
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr


class IamClient:
    """Has the methods of boto3's IAM client that the tests call."""

    def create_role(self, **given: Any) -> dict[str, Any]:
        (trust,) = json.loads(given["AssumeRolePolicyDocument"])["Statement"]
        options = [f"--user={arn.rpartition('/')[2]}" for arn in trust["Principal"].get("AWS", ())]
        for key, value in trust.get("Condition", {}).get("StringEquals", {}).items():
            options += [f"--provider={PROVIDER}", f"--claim={key.rpartition(':')[2].replace('app_id', 'aud')}={value}"]
        dwctl("role", "create", given["RoleName"], *options)
        return {"Role": {"Arn": f"arn:aws:iam:::role/{given['RoleName']}"}, **DONE}

    def put_role_policy(self, **given: Any) -> dict[str, Any]:
        dwctl("policy", "set", given["PolicyName"], "-", text=given["PolicyDocument"])
        dwctl("policy", "attach", given["PolicyName"], f"--role={given['RoleName']}")
        return DONE

    def create_open_id_connect_provider(self, **given: Any) -> dict[str, Any]:
        return {"OpenIDConnectProviderArn": f"arn:aws:iam:::oidc-provider/{given['Url'].partition('//')[2]}", **DONE}

    def delete_open_id_connect_provider(self, **_: Any) -> dict[str, Any]:
        return DONE
