"""Workers inherit nothing from the template that must be their own."""

import os
import subprocess
import sys

import pytest

from tests.support.fakes.sql_worker import Sql

THREADS = """
import os
from dwd.features.sql.worker.pipeline import WorkerState
from dwd.features.sql.worker.preload import preload
preload()
state = WorkerState()
print(len(os.listdir("/proc/self/task")))
"""


@pytest.mark.slow
def test_template_has_one_thread_when_it_forks() -> None:
    environment = os.environ | {"JE_ARROW_MALLOC_CONF": "background_thread:false", "OPENBLAS_NUM_THREADS": "1"}
    assert subprocess.check_output([sys.executable, "-c", THREADS], env=environment) == b"1\n"


def test_workers_of_one_template_draw_different_random_values(sql: Sql) -> None:
    text = "SELECT random(), uuid(), uuidv7(), (SELECT list(range) FROM range(100000) USING SAMPLE 5)"
    first, second = (sql.run(text).rows[0] for _ in range(2))
    assert all(one != other for one, other in zip(first, second, strict=True))
    assert first[2][-12:] != second[2][-12:]
