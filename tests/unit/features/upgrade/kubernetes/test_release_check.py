"""Asking a release through an ephemeral container."""

import pytest
from typer.testing import CliRunner

from dwd.base.errors import Corrupt, SafetyRefused
from dwd.base.installation import Fitness
from dwd.base.releases import THIS_SERIES
from dwd.features.upgrade.kubernetes.core import release_check
from dwd.features.upgrade.kubernetes.core.objects import Document, unix_ms_of
from dwd.node.cli import app

IMAGE, ENDED = "dwd:1.2.0", "2030-01-01T00:00:00Z"
LATE_MS = unix_ms_of(ENDED) + release_check.FRESH_SECONDS * 1000 + 1


def pod(examinations: int, message: str = "") -> Document:
    names = [f"examine-{number}" for number in range(examinations, 0, -1)]
    state = {"terminated": {"exitCode": 1, "finishedAt": ENDED, "message": message}}
    return {
        "metadata": {"name": "dwd-0", "resourceVersion": "1"},
        "spec": {"containers": [{"name": "dwd"}], "ephemeralContainers": [{"name": n, "image": IMAGE} for n in names]},
        "status": {"ephemeralContainerStatuses": [{"name": name, "state": state} for name in names]},
    }


def test_an_answer_counts_for_a_minute_and_only_for_its_image():
    assert release_check.find_current_check(pod(2), IMAGE, LATE_MS - 1) == "examine-2"
    assert release_check.find_current_check(pod(2), IMAGE, LATE_MS) is None
    assert release_check.find_current_check(pod(2), "dwd:1.3.0", LATE_MS - 1) is None


def test_a_pod_gets_no_more_examiners_when_it_is_full():
    full = pod(release_check.EXAMINATIONS_MAX)
    assert release_check.find_current_check(full, IMAGE, LATE_MS) == f"examine-{release_check.EXAMINATIONS_MAX}"
    with pytest.raises(SafetyRefused):
        release_check.build_check_patch(full, "dwd:1.3.0")


def test_an_image_that_gives_no_report_is_not_taken_for_fit():
    with pytest.raises(Corrupt, match="exited with code 1"):
        release_check.parse_check_report(pod(1, "Traceback"), "examine-1", IMAGE)


def test_a_report_counts_the_faults_that_do_not_fit():
    report = release_check.encode_check_report(Fitness(series=THIS_SERIES, faults=("é" * 500,) * 30))
    assert len(report) <= release_check.REPORT_BYTES_MAX
    *shown, rest = release_check.parse_check_report(pod(1, report.decode()), "examine-1", IMAGE).faults
    assert rest == f"and {30 - len(shown)} more problems"


def test_the_command_reports_a_key_that_this_release_does_not_know(tmp_path):
    config, report = tmp_path / "dwd.toml", tmp_path / "report"
    config.write_text("[raft]\nforgotten = 1\n")
    assert CliRunner().invoke(app, ["pod", "examine", f"--config={config}", f"--report={report}"]).exit_code == 0
    found = release_check.parse_check_report(pod(1, report.read_text()), "examine-1", IMAGE)
    assert found.series == THIS_SERIES
    assert "raft.forgotten" in found.faults[0]
