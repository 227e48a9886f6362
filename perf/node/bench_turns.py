"""Whether long work yields to the event loop in time: runs the tests that watch the loop, with timing switched on."""

import argparse
import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def main() -> int:
    argparse.ArgumentParser(description=__doc__).parse_args()
    timed = [path for path in sorted(ROOT.glob("tests/**/test_*.py")) if "in_short_turns" in path.read_text()]
    environment = {**os.environ, "TIMED_TURNS": "1"}
    return subprocess.run([sys.executable, "-m", "pytest", *timed], cwd=ROOT, env=environment, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
