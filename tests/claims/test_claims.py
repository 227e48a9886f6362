"""Runs `make claims` in the campaign, and shows that it finds the false claims of earlier releases."""

import subprocess
import sys

import pytest

from perf.upgrade.wheels import tagged_commit
from tests.claims.run import find_missing
from tests.support.sampling import by_form

SEEDS_PER_TEST = 6
TWO_NODES = "16"
"""A seed that draws two nodes, and loses one of them."""
TWO_REGIONS = "25"
"""A seed that draws two regions of one node, and loses one while it has a backlog."""
STOPPED_TIER = "53"
"""A seed that draws a standby, and stops its tier."""

pytestmark = [
    pytest.mark.campaign,
    pytest.mark.skipif(bool(find_missing()), reason=f"this needs {', '.join(find_missing())}"),
]


def run_claims(*options):
    command = [sys.executable, "-m", "tests.claims.run", "--jobs", "1", *options]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("first", range(1, 61, SEEDS_PER_TEST))
def test_cluster_survives_what_it_claims_to_survive(first):
    seeds = range(first, first + SEEDS_PER_TEST)
    if first == 1:
        seeds = by_form(short=(TWO_NODES, TWO_REGIONS, STOPPED_TIER), long=seeds)
    ran = run_claims("--only", *map(str, seeds))
    assert ran.returncode == 0, ran.stdout + ran.stderr
    assert "destroying, because" in ran.stdout
    assert "destroy region" in ran.stdout


def test_false_claim_of_release_1_3_is_found():
    ran = run_claims("--only", TWO_NODES, "--commit", tagged_commit("1.3.0"))
    assert "1 with false claims" in ran.stdout, ran.stdout + ran.stderr


def test_false_claim_of_release_1_4_about_a_standby_is_found():
    ran = run_claims("--only", STOPPED_TIER, "--commit", tagged_commit("1.4.0"))
    assert "Remote archive, which stores this data, is unavailable" in ran.stdout, ran.stdout + ran.stderr
