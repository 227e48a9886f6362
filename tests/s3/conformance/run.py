"""Run the public S3 conformance suite (ceph/s3-tests) from a checkout against a cluster, and print a scorecard.

    S3_TESTS=DIR make s3-conformance                                    on a cluster of its own
    python -m tests.s3.conformance.run --suite DIR --cluster data/cluster.json -k multipart

The suite runs in an environment of its own (`--python`), in several processes, each with users of its own.
"""

import argparse
import configparser
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import boto3

from tests.s3.conformance.iam_client import PROVIDER
from tests.s3.conformance.scorecard import Result, scorecard
from tests.support.daemons.harness import Cluster
from tests.support.fakes.iam import Provider

ROOT = Path(__file__).resolve().parents[3]
KNOWN_FAILURES = Path(__file__).with_name("known_failures.txt")
SUITE, STS_SUITE = "s3tests/functional/test_s3.py", "s3tests/functional/test_sts.py"
IAM_SUITE = "s3tests/functional/test_iam.py"
SUITES = {"s3": SUITE, "sts": STS_SUITE, "iam": IAM_SUITE}
TESTS_FAILED, NO_TESTS = 1, 5
"""Exit codes of pytest."""
NODES = 3
DAY_SECONDS = 10
"""How long the suite takes a day of lifecycle rules to be."""
LOG_SECONDS = 5
"""How soon the suite expects access logs."""
CONFLICT = 8
"""How dwctl exits when what it should make is there already."""
NAMED_KEYS = ("testkey-1", "testkey-2")
ROLES = {"s3 main": "main", "s3 alt": "alt", "s3 tenant": "tenant"}
"""Section of the suite's settings to the user it gets; sections of services that are not S3 get the main one."""


def main() -> None:
    options = arguments()
    with tempfile.TemporaryDirectory(prefix="dwd-s3-tests-") as scratch, cluster(options.cluster, scratch) as running:
        settings = settings_of(running, options.jobs)
        results = Path(scratch) / "results"
        results.touch()
        for name in options.file or SUITES:
            running.dwctl(
                "user", "set", "main-gw0@example.com", "--iam-api" if name == "iam" else "--no-iam-api"
            ).good()
            run_suite(options, running, settings, results, SUITES[name])
        if not results.stat().st_size:
            sys.exit("no test matches the selection")
        found = scorecard(read(line) for line in results.read_text().splitlines())
    if options.json:
        options.json.write_text(found.json() + "\n")
    failures = "".join(f"{name}: {error}\n" for name, error in found.failures.items())
    sys.stdout.write(f"\n{failures}\n{found.table()}\n")
    if unexpected := found.list_unexpected(KNOWN_FAILURES.read_text()):
        sys.exit(f"these failures are not in {KNOWN_FAILURES.name}: {', '.join(unexpected)}")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--suite", type=Path, required=True, help="a checkout of ceph/s3-tests")
    parser.add_argument("--python", type=Path, default=Path(sys.executable), help="interpreter that has its packages")
    parser.add_argument("--cluster", type=Path, help="cluster.json of one that runs; default: a new one for this run")
    parser.add_argument("--jobs", type=int, default=2, help="processes of the suite")
    parser.add_argument("--json", type=Path, help="write the scorecard here as JSON too")
    parser.add_argument("--file", action="append", choices=SUITES, help="only this file of the suite; repeatable")
    parser.add_argument("-k", dest="only", default="", help="only these tests, as pytest understands it")
    parser.add_argument("rest", nargs="*", help="more arguments for pytest, after --")
    return parser.parse_args()


@contextmanager
def cluster(running: Path | None, scratch: str) -> Iterator[Cluster]:
    """The one whose cluster.json is given, or a new one that ends with the run."""
    if running is not None:
        found = Cluster(running.resolve().parent, NODES)
        found.document = json.loads(running.read_text())
        yield found
        return
    made = Cluster(Path(scratch) / "cluster", NODES)
    made.env["DWD_S3_BUCKET_LOG_SECONDS"] = str(LOG_SECONDS)
    try:
        yield made.up()
    finally:
        made.down()


def settings_of(running: Cluster, processes: int) -> Path:
    """A folder with a file of settings for each process; it stays beside the cluster, for the next run."""
    folder = running.root / "s3-tests"
    if not folder.exists():
        # The suite expects buckets as S3 made them before April 2023.
        running.dwctl("access", "new-buckets", "classic")
        running.dwctl("lifecycle", "set-day", str(DAY_SECONDS), "--yes").good()
        for name in NAMED_KEYS:
            made = running.dwctl("keyring", "create", name)
            assert made.code in {0, CONFLICT}, made.err
        folder.mkdir()
        (folder / "webidentity").write_text(json.dumps(web_identity(running, folder / "jwks")))
    for number in range(processes):
        path = folder / f"gw{number}.conf"
        if not path.exists():
            endpoints = running.document["s3"]["endpoints"]
            write_settings(running, path, endpoints[number % len(endpoints)])
    return folder


def web_identity(running: Cluster, jwks: Path) -> dict[str, str]:
    """Adds an OIDC provider that is never asked, and returns the suite's settings for a token of it."""
    provider, claims = Provider(), {"aud": "dwd", "sub": "app", "azp": "client"}
    provider.issuer = PROVIDER
    jwks.write_text(json.dumps({"keys": [provider.public]}))
    running.dwctl("oidc", "set", PROVIDER, f"--issuer={PROVIDER}", "--audience=dwd", f"--jwks-file={jwks}").good()
    token = provider.token(**claims, exp=2**32)
    return {**claims, "token": token, "user_token": token, "thumbprint": "0" * 40, "KC_REALM": "demo"}


def write_settings(running: Cluster, path: Path, url: str) -> None:
    """Settings of the suite for the process `path` is named for: the node it talks to, and users made for it."""
    endpoint = urlsplit(url)
    users = {section: user(running, f"{role}-{path.stem}@example.com") for section, role in ROLES.items()}
    main = users["s3 main"] | {
        "api_name": running.document["s3"]["region"],
        "kms_keyid": NAMED_KEYS[0],
        "kms_keyid2": NAMED_KEYS[1],
        "storage_classes": "STANDARD_IA,GLACIER",
        "lc_debug_interval": str(DAY_SECONDS),
    }
    settings = configparser.RawConfigParser()
    settings.read_dict(
        {
            "DEFAULT": {"host": endpoint.hostname, "port": endpoint.port, "is_secure": "False"},
            "fixtures": {"bucket prefix": "dwd-{random}-"},
            **users,
            "s3 main": main,
            "webidentity": json.loads((path.parent / "webidentity").read_text()),
            "s3 tenant": {**users["s3 tenant"], "tenant": ""},
            **dict.fromkeys(("iam", "iam root", "iam alt root"), main),
        }
    )
    with path.open("w") as stream:
        settings.write(stream)


def user(running: Cluster, name: str) -> dict[str, str]:
    """A user with a key, as S3 tells of them; made where there is none yet. Their name is their address of mail."""
    made = running.dwctl("user", "create", name)
    assert made.code in {0, CONFLICT}, made.err
    # The suite's users are accounts, which may still create buckets after a test has given them a policy.
    running.dwctl("policy", "attach", "_own-buckets", "--user", name).good()
    key = running.dwctl("key", "create", name).good().json
    s3 = running.document["s3"]
    owner: dict[str, Any] = boto3.client(
        "s3",
        endpoint_url=s3["endpoint"],
        region_name=s3["region"],
        aws_access_key_id=key["id"],
        aws_secret_access_key=key["secret"],
    ).list_buckets()["Owner"]
    return {
        "access_key": key["id"],
        "secret_key": key["secret"],
        "user_id": owner["ID"],
        "display_name": owner.get("DisplayName", ""),
        "email": name,
    }


def run_suite(options: argparse.Namespace, running: Cluster, settings: Path, results: Path, suite: str) -> None:
    """Returns when every test was run; how they ended stands in `results`. STS and IAM tests share names."""
    parallel = [f"-n{options.jobs}", "--dist=worksteal"] if options.jobs > 1 and suite == SUITE else []
    chosen = ["-k", options.only] if options.only else []
    size_before = results.stat().st_size
    done = subprocess.run(
        [
            *(
                options.python.absolute(),
                "-m",
                "pytest",
                suite,
                "-p",
                "tests.s3.conformance.plugin",
                "-p",
                "no:cacheprovider",
            ),
            *("-q", "--tb=short" if options.only else "--tb=no", "--no-summary" if not options.only else "-rN"),
            *(*parallel, *chosen, *options.rest),
        ],
        cwd=options.suite,
        env={
            **os.environ,
            "PYTHONPATH": str(ROOT),
            "PYTHONDONTWRITEBYTECODE": "1",
            "DWD_S3_SETTINGS": str(settings),
            "DWD_S3_RESULTS": str(results),
            "DWD_S3_DWCTL": json.dumps([sys.executable, "-m", "dwctl.main"]),
            "DWCTL_CLUSTER": str(running.root / "cluster.json"),
            "AWS_DEFAULT_REGION": "us-east-1",
            "BOTO_DISABLE_CRT": "true",  # it refuses to sign the expired URLs that three tests send
        },
        check=False,
    )
    has_run = done.returncode in {0, TESTS_FAILED} and results.stat().st_size > size_before
    if not has_run and not (done.returncode == NO_TESTS and (options.only or options.rest)):
        sys.exit(f"{suite} did not run to its end: pytest exited with {done.returncode}")


def read(line: str) -> Result:
    found = json.loads(line)
    return Result(**{**found, "markers": frozenset(found["markers"])})


if __name__ == "__main__":
    main()
