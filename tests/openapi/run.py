"""Fuzzes the REST API of a real node from its own OpenAPI document: `make fuzz-rest`.

The arguments are the program schemathesis and further options for it, such as `--max-examples 100`. No answer
may be a 5xx or differ from the document, and the node must log no traceback.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.daemons.clients import Anywhere
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.install import free_ports

CHECKS = (
    "not_a_server_error",
    "status_code_conformance",
    "content_type_conformance",
    "response_headers_conformance",
    "response_schema_conformance",
)
PASSES = {"writer": "--include-path-regex=/blobs", "admin": "--exclude-path-regex=/blobs|/node/open"}
"""Opening the node would restart it, and make it listen beyond loopback."""


def main() -> None:
    program, *options = sys.argv[1:]
    with tempfile.TemporaryDirectory(prefix="dwd-openapi-") as scratch:
        cluster = Cluster(Path(scratch), 1)
        try:
            furnish(cluster)
            code = max(
                fuzz(cluster, Path(program).absolute(), role, [paths, *options]) for role, paths in PASSES.items()
            )
        finally:
            cluster.down()
        failures = [line for line in cluster.log("n1").splitlines() if "Traceback" in line or '"exception"' in line]
    sys.exit("\n".join(failures) or code)


def furnish(cluster: Cluster) -> None:
    """Starts the node as a federation of one region, and makes the things that `hooks.KNOWN` names."""
    endpoint = cluster.env["DWD_LISTEN_REGIONS"] = f"127.0.0.1:{free_ports(1)[0]}"
    cluster.up()
    until(
        "the region is founded", lambda: cluster.dwctl("region", "init", "known", "--endpoint", endpoint, "-y").good()
    )
    cluster.dwctl("user", "create", "known").good()
    cluster.dwctl("settings", "set", "sql.watch.failures=off", "--yes").good()  # nearly all its queries fail
    s3 = Anywhere(cluster)
    s3.call(lambda client: client.create_bucket(Bucket="known"))
    s3.call(lambda client: client.put_object(Bucket="known", Key="known", Body=b"x" * 20_000))


def fuzz(cluster: Cluster, program: Path, role: str, options: list[str]) -> int:
    """Runs the program with a token of that role, and returns its exit code."""
    user = ["--user", "admin"] if role in {"reader", "writer"} else []
    token = cluster.dwctl("token", "create", "fuzz", "--role", role, *user).good().json
    (cluster.root / "schemathesis.toml").write_text('headers = { Authorization = "Bearer ${FUZZ_TOKEN}" }\n')
    document = f"http://{cluster.node('n1')['admin']}/api/v1/openapi.json"
    hooks = str(Path(__file__).with_name("hooks.py"))
    fixed = [f"--checks={','.join(CHECKS)}", "--phases=examples,coverage,fuzzing", "--suppress-health-check=all"]
    return subprocess.run(
        [program, "run", document, *fixed, "--request-timeout=60", *options],
        cwd=cluster.root,
        env={**os.environ, "FUZZ_TOKEN": token["secret"], "SCHEMATHESIS_HOOKS": hooks},
        check=False,
    ).returncode


if __name__ == "__main__":
    main()
