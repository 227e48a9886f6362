"""Which threads may displace the event loop."""

import os
import subprocess
import sys

import pytest

PROGRAM = """
import os
from dwd.runtime.threads import deprioritize_other_threads, start_thread_pool
pool = start_thread_pool(1, "test")
deprioritize_other_threads()
print(os.sched_getscheduler(0), pool.submit(os.sched_getscheduler, 0).result())
"""


@pytest.mark.skipif(os.sched_getscheduler(0) != os.SCHED_OTHER, reason="the tests run under another policy")
def test_only_the_caller_keeps_its_policy_when_threads_are_put_behind() -> None:
    said = subprocess.check_output([sys.executable, "-c", PROGRAM], text=True)
    assert said == f"{os.SCHED_OTHER} {os.SCHED_BATCH}\n"
