"""The reference of job arguments agrees with the code that reads them."""

from dwd.base import job_arguments
from dwd.blocks.healing import profile_job
from dwd.features.backup.restore.core import spec as restore
from dwd.features.compliance.classification.disposal import arguments as disposal
from dwd.features.drills.core import spec as drills
from dwd.features.upgrade.core import arguments as upgrade
from dwd.features.upgrade.regions.core import spec as rollout
from dwd.objects.bulk_delete.core import spec as bulk_delete
from dwd.objects.transfer import copy_job
from tools.jobs import ARGUMENTS

DOCUMENTED = {kind: {name.rstrip("*") for name in arguments} for kind, arguments in ARGUMENTS.items()}


def test_reference_lists_what_the_parsers_accept() -> None:
    accepted = {
        "backup.restore": {*restore._FLAGS, *restore._TEXTS, *restore._PLACES, *restore._PACING},
        "bucket.copy": copy_job.ARGUMENTS,
        "bucket.profile": profile_job.ARGUMENTS,
        "class.dispose": disposal._ARGUMENTS,
        "upgrade.roll": set(upgrade._NAMES),
        "upgrade.regions": {*upgrade._NAMES, *rollout._OWN} - {"canary"},
        "drill.run": set(drills._COMMON).union(*(scenario.takes for scenario in drills.SCENARIO_INFO.values())),
        **bulk_delete._ARGUMENTS,
    }
    assert {kind: DOCUMENTED[kind] for kind in accepted} == accepted
    for kind in DOCUMENTED.keys() - accepted.keys() - {"upgrade.rollback"}:  # which refuses every argument
        assert {*job_arguments._VALUES.get(kind, ()), *job_arguments._WORDS.get(kind, ())} <= DOCUMENTED[kind]
