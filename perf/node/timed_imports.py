"""Runs the `dwd` command of any tree, and writes the processor seconds of each import to a file.

    python -P perf/node/timed_imports.py REPORT run --config FILE

`-X importtime` does not serve: it leaves out `import_module`, and mixes up the imports of several threads.
"""

import runpy
import sys
import threading
import time
from importlib import import_module
from pathlib import Path
from typing import Any


def main() -> None:
    machinery: Any = import_module("importlib._bootstrap")
    load, thread = vars(machinery)["_find_and_load_unlocked"], threading.local()
    report = Path(sys.argv.pop(1)).open("w", buffering=1)  # noqa: SIM115 - imports go on until the process ends

    def timed(name: str, importer: object, **options: object) -> object:
        siblings, thread.nested = getattr(thread, "nested", 0.0), 0.0
        began = time.thread_time()
        try:
            return load(name, importer, **options)
        finally:
            report.write(f"{time.thread_time() - began - thread.nested:.6f} {name}\n")
            thread.nested = siblings + time.thread_time() - began

    vars(machinery)["_find_and_load_unlocked"] = timed
    runpy.run_module("dwd.node.cli", run_name="__main__")


if __name__ == "__main__":
    main()
