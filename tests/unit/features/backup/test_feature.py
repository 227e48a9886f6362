"""Backups, drills, runbooks and upgrades are loaded when they have work, and no earlier."""

from types import SimpleNamespace

import pytest

from dwd.features.backup import schedules
from dwd.features.backup.capture.policy_cursors import TRACK_KIND
from dwd.features.backup.catalogue.entries import POLICY_KIND, REPO_KIND
from dwd.features.backup.core.control_kinds import PAUSED
from dwd.features.backup.feature import FEATURE as BACKUP
from dwd.features.backup.restore.core.spec import ATTEMPT_KIND
from dwd.features.backup.restore.progress import PENDING
from dwd.features.drills.feature import FEATURE as DRILLS
from dwd.features.drills.injections import INJECTION_KIND
from dwd.features.drills.scratch.directory import _PREFIX
from dwd.features.drills.watch import SCHEDULES
from dwd.features.upgrade.core.values import UPGRADES
from dwd.features.upgrade.feature import FEATURE as UPGRADE
from dwd.objects import deleted_keys
from dwd.runtime.config.paths import Paths
from tests.support.fakes.features import FakeContext


@pytest.fixture
def paths(tmp_path):
    return Paths(identity=tmp_path, data=tmp_path)


def due(paths, record=""):
    view = SimpleNamespace(has_records=lambda kind: f"{record}/".startswith(f"{kind}/"), live_jobs=tuple)
    view.topology_or_none = lambda: None
    context = FakeContext(meta=SimpleNamespace(view=view), paths=paths)
    workers = (*BACKUP.workers, *DRILLS.workers, *UPGRADE.workers)
    return {one.name for one in workers if one.exists(context) and one.when(context)}


@pytest.mark.parametrize(
    ("record", "workers"),
    [
        ("", set()),
        (schedules.KIND, {"dr.schedule"}),
        (f"{schedules.KIND}/{SCHEDULES}key-loss", {"dr.schedule", "drill.watch"}),
        (TRACK_KIND, {"backup.archive", "backup.holds"}),
        (deleted_keys.KIND, {"backup.holds"}),
        (POLICY_KIND, {"backup.watch"}),
        (REPO_KIND, {"backup.verdicts"}),
        *((kind, {"restore.sweep"}) for kind in (ATTEMPT_KIND, PENDING, PAUSED)),
        ("drill.canary", {"dr.canary"}),
        ("drill.verdict", {"drill.watch"}),
        (INJECTION_KIND, {"dr.drill_janitor"}),
        (UPGRADES, {"upgrade.tend"}),
    ],
)
def test_workers_start_when_their_records_exist(paths, record, workers):
    assert due(paths, record) == workers


def test_workers_start_when_files_were_left_for_them(paths):
    (paths.scratch / f"{_PREFIX}1").mkdir(parents=True)
    paths.restore_order.touch()
    assert due(paths) == {"dr.founding", "dr.drill_janitor"}
