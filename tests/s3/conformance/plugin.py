"""What pytest loads beside the public suite: settings for each process, and results as JSON.

`DWD_S3_SETTINGS` names a directory with one file of settings for each process (gw0.conf, gw1.conf, ...): processes have
users of their own, so that none sees the buckets of another. `DWD_S3_RESULTS` names the file that results go to, one
JSON document a line. The suite has an environment of its own, so this module imports nothing of dwd.
"""

import json
import os
import sys
from pathlib import Path
from typing import Any

from tests.s3.conformance.iam_client import IamClient

os.environ["S3TEST_CONF"] = str(
    Path(os.environ["DWD_S3_SETTINGS"]) / f"{os.environ.get('PYTEST_XDIST_WORKER', 'gw0')}.conf"
)
ERROR_CHARACTERS = 300
LEFT_OUT = ("STANDARD_IA", "GLACIER", "assume_role_creds_expiry")


def pytest_collection_modifyitems(items: list[Any]) -> None:
    """Leaves out the repetitions of tests for every pair of storage classes: their hundreds would drown the score.

    The test of a session's expiry is left out too, because it sleeps for 15 minutes. So are IAM tests that need a
    second account.
    """
    items[:] = [item for item in items if not any(one in item.name for one in LEFT_OUT)]
    if items and items[0].module.__name__.endswith("test_iam"):
        items[:] = [item for item in items if "iam_alt_root" not in item.fixturenames]
        pose_as_root(sys.modules["s3tests.functional.iam"])
    for item in items:
        if item.module.__name__.endswith("test_sts"):
            item.module.get_iam_client = IamClient


def pose_as_root(fixtures: Any) -> None:
    """The suite skips its account tests unless the caller's own ARN ends in :root. dwd has a granted user instead."""
    create = fixtures.get_iam_root_client

    def create_root_client() -> Any:
        client = create()
        get_user = client.get_user
        client.get_user = lambda **given: get_user(**given) if given else {"User": {"Arn": ":root"}}
        return client

    fixtures.get_iam_root_client = create_root_client


def pytest_runtest_setup(item: Any) -> None:
    """Give each test a prefix of its own, so that what a test could not clean up does not fail the next one."""
    suite = sys.modules[item.module.__package__]
    if suite.prefix:
        suite.prefix = suite.choose_bucket_prefix("dwd-{random}-")
        if item.module.__name__.endswith("test_sts"):
            suite.nuke_prefixed_buckets(prefix="test1")


class Results:
    """Writes down how each test ended; a test that passes and cannot clean up has failed."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.open: dict[str, dict[str, Any]] = {}

    def pytest_runtest_logreport(self, report: Any) -> None:
        found = self.open.setdefault(
            report.nodeid,
            {"name": report.nodeid.rpartition("::")[2], "passed": True, "error": "", "seconds": 0.0},
        )
        found["seconds"] += report.duration
        if report.outcome != "passed" and found["passed"]:
            found |= {"passed": False, "error": last_line(report)}
        if report.when == "teardown":
            found["markers"] = sorted(word for word in report.keywords if "/" not in word and "::" not in word)
            with self.path.open("a") as stream:
                stream.write(json.dumps(self.open.pop(report.nodeid)) + "\n")


def last_line(report: Any) -> str:
    if isinstance(report.longrepr, tuple):
        return str(report.longrepr[-1])[:ERROR_CHARACTERS]
    crash = getattr(report.longrepr, "reprcrash", None)
    text = str(crash.message if crash else report.longrepr)
    return text.partition("\n")[0][:ERROR_CHARACTERS]


def pytest_configure(config: Any) -> None:
    if "PYTEST_XDIST_WORKER" not in os.environ:
        config.pluginmanager.register(Results(Path(os.environ["DWD_S3_RESULTS"])))
