"""Simulated bundles in every test run; `make sim-bundles` runs many more."""

from __future__ import annotations

import subprocess

from tests.sim import mutate
from tests.sim.bundles.world import run


def test_no_object_is_harmed_by_its_neighbours_or_by_rewriting() -> None:
    report = run(1, seconds=20)
    assert not report.message, "again: python -m tests.sim.bundles.run --seed 1 --verbose"
    assert report.counts["MoveMembers"]


def test_planted_faults_apply_to_the_tree_of_today() -> None:
    for patch in sorted(mutate.BUNDLE_MUTANTS.glob("*.patch")):
        command = ["git", "apply", "--check", f"-C{mutate.CONTEXT_LINES}", "--recount", str(patch)]
        subprocess.run(command, cwd=mutate.ROOT, check=True)
