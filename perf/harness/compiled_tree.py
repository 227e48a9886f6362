"""Copies this tree and compiles its hottest cores with mypyc, to measure what that would gain (ADR 0071).

    python -m perf.harness.compiled_tree /tmp/compiled
    python -m perf.api.bench_cost --against /tmp/compiled --sizes 4096 --no-counts --rounds 12

The copy is for measuring only: nothing notices when its sources and its binaries differ.
"""

import argparse
import contextlib
import shutil
from pathlib import Path

from mypyc.build import mypycify
from setuptools import setup

ROOT = Path(__file__).resolve().parents[2]
MODULES = (
    "raft/core/[a-z]*.py",
    "raft/rpc/??code.py",
    "runtime/journal/frames.py",
    "runtime/journal/appender.py",
    "net/rpc/exchange/core/batches.py",
    "net/rpc/exchange/core/outbox.py",
    "meta/codec.py",
    "meta/core/sessions.py",
    "meta/core/shard/objects.py",
    "meta/core/shard/put.py",
    "meta/store/row_hash.py",
    "api/s3/core/head.py",
    "api/s3/core/object_headers.py",
    "api/s3/core/sigv4.py",
)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("target", type=Path, help="a directory that does not exist yet")
    parser.add_argument("--modules", nargs="+", default=MODULES, help="patterns of files below dwd/")
    chosen = parser.parse_args()
    for package in ("dwd", "dwctl", "perf"):
        shutil.copytree(ROOT / package, chosen.target / package)
    with contextlib.chdir(chosen.target):
        sources = sorted(str(path) for pattern in chosen.modules for path in Path("dwd").glob(pattern))
        arguments = ["--follow-imports=silent", "--ignore-missing-imports", *sources]
        extensions = mypycify(arguments, opt_level="2", debug_level="0", group_name="cores")
        setup(name="cores", packages=[], ext_modules=extensions, script_args=["--quiet", "build_ext", "--inplace"])


if __name__ == "__main__":
    main()
