"""Benchmarks by subject, and demos. README.md in this folder describes the layout."""

import sys

from perf.former_names import FormerNames

# It goes first: a former folder that still holds a __pycache__ would otherwise be found as a namespace package.
sys.meta_path.insert(0, FormerNames())
