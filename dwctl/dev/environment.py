"""dwctl dev env: prints a development cluster's endpoint and access key in the format that an S3 client needs."""

import json
import shlex
from enum import StrEnum
from pathlib import Path
from typing import Annotated, assert_never

import typer

from dwctl.context import find_cluster
from dwctl.dev.selection import DirOption, find_dev_folder
from dwctl.output import Output, print_exact
from dwctl.session import ContextOption
from dwd.base.client_variables import CONTEXT_VARIABLE, STALE, format_shell_exports, s3_variables
from dwd.base.errors import InvalidArgument

EXAMPLES = (
    'Example: eval "$(dwctl dev env)"; dwctl dev env --for awscli >> ~/.aws/config; '
    "dwctl dev env --for s3cmd > dwd.s3cfg"
)
PROFILE = "dwd"
"""The name given to the generated awscli profile and rclone remote."""


class Reader(StrEnum):
    SHELL = "shell"
    FISH = "fish"
    AWSCLI = "awscli"
    RCLONE = "rclone"
    S3CMD = "s3cmd"


def env(
    sink: Output,
    reader: Annotated[Reader, typer.Option("--for", help="Client to print the settings for.")] = Reader.SHELL,
    directory: DirOption = None,
    context: ContextOption = None,
) -> None:
    """Print the settings that a shell, psql or an S3 client needs for the development cluster. The output includes the
    secret key.
    """
    path = find_cluster(str(directory.absolute()) if directory else context).path.resolve()
    facts = {**_read_s3_settings(find_dev_folder(None, str(path)).cluster, path), "context": str(path)}
    if sink.as_json:
        sink.print_result(facts, "")
    else:
        print_exact("\n".join(_format_settings(reader, facts)))


def _read_s3_settings(outermost: Path, chosen: Path) -> dict[str, str]:
    """Reads the S3 endpoint and access key of a development cluster. Raises InvalidArgument.

    `chosen` is the path of the cluster's own cluster.json. `outermost` is the file to read. That is the federation's
    cluster.json if the cluster is a region of a federation, and `chosen` otherwise.
    """
    try:
        document = json.loads(outermost.read_text())
        s3 = (document["regions"][chosen.parent.name] if "regions" in document else document)["s3"]
        trust = ("ca_bundle",) if "ca_bundle" in s3 else ()
        first = document["nodes"][0] if "nodes" in document else {}
        sql = {"sql": first["sql"]} if "sql" in first else {}
        return {name: s3[name] for name in ("endpoint", "region", "access_key", "secret_key", *trust)} | sql
    except (OSError, ValueError, LookupError, TypeError) as error:
        raise InvalidArgument(
            "dev.no_key",
            f"{chosen} is not a development cluster, so it has no stored S3 key",
            hint="run `dwctl dev up` to create a development cluster, or `dwctl key create USER` to create a key",
        ) from error


def _format_settings(reader: Reader, facts: dict[str, str]) -> list[str]:
    endpoint, region, key, secret = (facts[name] for name in ("endpoint", "region", "access_key", "secret_key"))
    credentials = {"aws_access_key_id": key, "aws_secret_access_key": secret}
    bundle = facts.get("ca_bundle", "")
    variables = s3_variables(facts) | (_build_libpq_variables(facts) if "sql" in facts else {})
    variables[CONTEXT_VARIABLE] = facts["context"]
    match reader:
        case Reader.SHELL:
            return format_shell_exports(variables)
        case Reader.FISH:
            setting = [f"set -gx {name} {shlex.quote(value)}" for name, value in variables.items()]
            return [*(f"set -e {name}" for name in STALE), *setting]
        case Reader.AWSCLI:
            return _format_section(
                f"profile {PROFILE}", endpoint_url=endpoint, region=region, **credentials, ca_bundle=bundle
            )
        case Reader.RCLONE:
            secrets = {"access_key_id": key, "secret_access_key": secret}
            return _format_section(PROFILE, type="s3", provider="Other", endpoint=endpoint, region=region, **secrets)
        case Reader.S3CMD:
            scheme, _, host = endpoint.partition("://")
            server = {"host_base": host, "host_bucket": host, "use_https": str(scheme == "https")}
            server["ca_certs_file"] = bundle
            return _format_section("default", **server, bucket_location=region, access_key=key, secret_key=secret)
        case _:
            assert_never(reader)


def _build_libpq_variables(facts: dict[str, str]) -> dict[str, str]:
    """Returns the variables with which psql and psycopg reach the first node."""
    host, _, port = facts["sql"].rpartition(":")
    trust = {"PGSSLMODE": "verify-full", "PGSSLROOTCERT": facts["ca_bundle"]} if "ca_bundle" in facts else {}
    user = {"PGUSER": facts["access_key"], "PGPASSWORD": facts["secret_key"]}
    return {"PGHOST": host, "PGPORT": port, "PGDATABASE": "dwd", **user, **trust}


def _format_section(title: str, **settings: str) -> list[str]:
    return [f"[{title}]", *(f"{name} = {value}" for name, value in settings.items() if value)]
