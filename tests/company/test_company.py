"""Runs `make company` in the campaign, and shows that it finds access that release 1.5.0 leaves open."""

import re
import subprocess
import sys

import pytest

from perf.upgrade.wheels import tagged_commit
from tests.support.daemons.directories import find_program
from tests.support.sampling import by_form

pytestmark = pytest.mark.campaign


def run_company(*options):
    find_program("slapd")
    command = [sys.executable, "-m", "tests.company.run", *options]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_requests_and_reviews_agree_with_the_model():
    ran = run_company(*by_form(short=("--seeds=2", "--steps=3"), long=("--seeds=30",)))
    assert ran.returncode == 0, ran.stdout + ran.stderr


def test_open_access_of_release_1_5_is_found():
    ran = run_company("--seeds", "6", "--commit", tagged_commit("1.5.0"))
    assert re.search(r"(request|link) in \w+: .* got 200", ran.stdout), ran.stdout + ran.stderr
