"""The catalogues are whole, and everything that they name exists."""

import re
import shlex
from collections import Counter
from functools import cache
from pathlib import Path

import pytest

from dwctl.cmdline import tree
from dwd.base.formats.audit.events import Kind, Outcome
from dwd.base.formats.compliance import CheckId, Framework
from dwd.base.formats.evidence_packages import TRAIL
from dwd.features.audit.recording.core.queries import MATCHED
from dwd.features.compliance.enforcement.core.catalogue import checks_of
from dwd.features.compliance.reports.builder.sources import SOURCES
from dwd.features.compliance.reports.library import load_control_library
from tests.support.cli.stage import root

ROOT = Path(__file__).parents[5]


def paragraphs(framework: Framework) -> list[str]:
    return [one.paragraph for one in load_control_library().catalogues[framework].controls]


def counted_up(prefix: str, counts: dict[object, int]) -> list[str]:
    return [f"{prefix}{group}.{number}" for group, count in counts.items() for number in range(1, count + 1)]


@cache
def source(path: str) -> str:
    return (ROOT / path).read_text()


def test_iso_has_all_93_controls_and_maps_all_114_of_2013() -> None:
    controls = load_control_library().catalogues[Framework.ISO27001].controls
    assert paragraphs(Framework.ISO27001) == counted_up("A.", {5: 37, 6: 8, 7: 14, 8: 34})
    older = {name for one in controls for name in one.also}
    by_clause = Counter(int(name.split(".")[1]) for name in older)
    assert [by_clause[clause] for clause in range(5, 19)] == [2, 7, 6, 10, 14, 2, 15, 14, 7, 13, 5, 7, 4, 8]
    new = " ".join(one.paragraph.removeprefix("A.") for one in controls if not one.also)
    assert new == "5.7 5.23 5.30 7.4 8.9 8.10 8.11 8.12 8.16 8.23 8.28"


def test_soc2_has_every_criterion_but_those_of_privacy() -> None:
    counts = {"CC1": 5, "CC2": 3, "CC3": 4, "CC4": 2, "CC5": 3, "CC6": 8, "CC7": 5, "CC8": 1, "CC9": 2}
    assert paragraphs(Framework.SOC2) == counted_up("", {**counts, "A1": 3, "C1": 2, "PI1": 5})


def test_pci_has_every_section_of_the_twelve_requirements() -> None:
    sections = dict.fromkeys(".".join(name.split(".")[:2]) for name in paragraphs(Framework.PCI))
    assert list(sections) == counted_up("", dict(enumerate((5, 3, 7, 2, 4, 5, 3, 6, 5, 7, 6, 10), start=1)))


def test_hipaa_has_every_standard_and_specification_with_its_nist_controls() -> None:
    controls = load_control_library().catalogues[Framework.HIPAA].controls
    kinds = Counter((one.paragraph[4:7], one.kind) for one in controls)
    assert {part: [kinds[part, kind] for kind in ("standard", "required", "addressable")] for part, _ in kinds} == {
        "308": [9, 10, 11],
        "310": [4, 2, 6],
        "312": [5, 2, 5],
        "314": [2, 7, 0],
        "316": [2, 3, 0],
    }
    assert len({one.paragraph for one in controls}) == len(controls)
    assert all(one.also and all(re.fullmatch(r"[A-Z]{2}-\d+(\(\d+\))?", its) for its in one.also) for one in controls)


@pytest.mark.parametrize("framework", Framework)
def test_controls_name_exactly_the_checks_that_the_framework_runs(framework: Framework) -> None:
    controls = load_control_library().catalogues[framework].controls
    assert {check for one in controls for check in one.checks} == set(checks_of(framework))
    for one in controls:
        assert bool(one.checks) == bool(one.yours), f"{one.paragraph} must say which part is left to the user"
        assert not (one.checks and one.offered)
        assert set(one.evidence) <= load_control_library().evidence.keys()


@pytest.mark.parametrize("check", CheckId)
def test_modules_and_tests_of_a_check_exist(check: CheckId) -> None:
    found = load_control_library().checks[check]
    assert found.modules
    assert found.tests
    for module in found.modules:
        assert source(module.replace(".", "/") + ".py")
    for path, _, name in (test.partition("::") for test in found.tests):
        assert f"def {name}(" in source(path)


def test_every_evidence_has_a_source_or_a_query_of_the_trail() -> None:
    evidence = load_control_library().evidence
    assert {name for name, one in evidence.items() if not one.query} == SOURCES.keys()
    for one in (one for one in evidence.values() if one.query):
        assert one.path == TRAIL
        assert one.query.keys() <= set(MATCHED)
        assert one.query.get("kind", Kind.READ) in list(Kind)
        assert one.query.get("outcome", Outcome.OK) in list(Outcome)
    named = {
        name for whole in load_control_library().catalogues.values() for one in whole.controls for name in one.evidence
    }
    assert named == evidence.keys()


def test_actions_that_evidence_asks_for_are_recorded() -> None:
    recording = source("dwd/features/intrusion/detection_log.py") + source(
        "dwd/features/compliance/enforcement/assessor.py"
    )
    actions = {one.query["action"] for one in load_control_library().evidence.values() if "action" in one.query}
    assert {action for action in actions if f'"{action}"' not in recording} == set()


def test_every_command_that_a_catalogue_names_exists() -> None:
    offers = " ".join(one.offered for whole in load_control_library().catalogues.values() for one in whole.controls)
    for line in (*re.findall(r"`([^`]+)`", offers), *(one.command for one in load_control_library().evidence.values())):
        words = shlex.split(line)[1:]
        assert " ".join(tree.resolve_command(root(), words).path) == " ".join(words).partition(" --")[0]
