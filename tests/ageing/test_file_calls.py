"""The recorder of idle I/O sees each way in which dwd reads and writes files."""

import os
import shutil
import subprocess
import sys
from collections import Counter

import pytest

from tests.ageing.file_calls import add_recorder, record_file_calls

PROGRAM = """
import os, sys, apsw
file = os.open("plain", os.O_RDWR | os.O_CREAT)
os.write(file, b"not recorded")
print(flush=True)
sys.stdin.read()
os.write(file, b"a"), os.pwrite(file, b"a", 0), os.writev(file, [b"a"])
os.read(file, 1), os.pread(file, 1, 0)
apsw.Connection("database").execute("CREATE TABLE t (a)")
"""


@pytest.mark.skipif(not shutil.which("cc"), reason="this needs a C compiler")
def test_calls_of_python_and_sqlite_are_counted_only_while_recording(tmp_path):
    env, pipe = add_recorder(tmp_path, dict(os.environ)), subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", PROGRAM], cwd=tmp_path, env=env, stdin=pipe, stdout=pipe) as process:
        process.stdout.readline()
        with record_file_calls(tmp_path, [process.pid]) as calls:
            process.communicate(timeout=60)
    assert process.returncode == 0
    counts = Counter(f"{verb} {path}" for verb, path in calls)
    assert (counts["write plain"], counts["read plain"]) == (3, 2)
    assert min(counts["write database"], counts["read database"]) > 0
