"""Which threads may displace the event loop."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

PROGRAM = """
import os
from dwd.runtime.threads import put_threads_behind, started_pool
pool = started_pool(1, "test")
put_threads_behind()
print(os.sched_getscheduler(0), pool.submit(os.sched_getscheduler, 0).result())
"""


@pytest.mark.skipif(os.sched_getscheduler(0) != os.SCHED_OTHER, reason="the tests run under another policy")
def test_only_the_caller_keeps_its_policy_when_threads_are_put_behind() -> None:
    said = subprocess.check_output([sys.executable, "-c", PROGRAM], text=True)
    assert said == f"{os.SCHED_OTHER} {os.SCHED_BATCH}\n"
