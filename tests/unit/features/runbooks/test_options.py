"""A refusal that names an option also says how to give it to the runbook."""

import re
from pathlib import Path

import pytest

import dwd
from dwd.features.runbooks.api.lint import list_jobs_and_methods
from dwd.features.runbooks.core.language import parse
from dwd.features.runbooks.core.model import flatten_steps
from dwd.features.runbooks.core.options import PLAN_JOB, explain_options
from dwd.features.runbooks.library import shipped

VERBS = list_jobs_and_methods()
REFUSING_CODE = {
    "Layouts/ApplyLayout": "api/admin/layouts.py",
    "authority.rotate": "node/identity/authority_job.py",
    "backup.restore": "features/backup/restore/**/*.py",
    "bucket.import": "objects/transfer/foreign_import.py",
    "bucket.undo": "features/undo/**/*.py",
    "cluster.verify": "blocks/healing/verify_job.py",
    "device.drain": "cluster/decommission/device_drain.py",
    "device.retire": "cluster/decommission/device_retire.py",
    "keyring.rotate": "node/identity/keyring_job.py",
    "node.replace": "cluster/decommission/arguments.py",
    "region.failback": "regions/failover/job_spec.py",
    "region.failover": "regions/failover/job_spec.py",
    "region.fence": "regions/failover/job_spec.py",
}


def explain(source, step_id, refusal):
    runbook = parse(source, VERBS)
    return explain_options(runbook, next(s for s in flatten_steps(runbook.steps) if s.id == step_id), refusal)


@pytest.mark.parametrize("name", shipped())
def test_shipped_runbook_can_give_every_option_that_its_steps_ask_for(name):
    runbook = parse(shipped()[name], VERBS)
    for step in flatten_steps(runbook.steps):
        verb = step.given["kind"] if step.verb == PLAN_JOB else step.verb
        if not (step.starts_job or verb in REFUSING_CODE):
            continue
        files = list(Path(dwd.__file__).parent.glob(REFUSING_CODE[verb]))
        assert files
        for refusal in {found for file in files for found in re.findall(r"pass --[a-z-]+", file.read_text())}:
            assert re.search(r" is \w+=", explain_options(runbook, step, refusal)), (step.id, refusal)


@pytest.mark.parametrize(
    ("name", "step", "refusal", "note"),
    [
        ("region-failover", "fence", "wait, or pass --force", "--force is force=true"),
        ("region-failover", "hand_over", "run `dwctl failover region X --unplanned`", "--unplanned is unplanned=true"),
        ("array-rebuild", "retire", "pass --force to discard its data", "--force is discard=true"),
        ("leaked-key", "verify", "pass --force", "--force is accept_unverified=true"),
        ("leaked-key", "undo", "pass --force", "--force is accept_unverified=true"),
        ("bucket-restore", "plan", "use --to-bucket", "--to-bucket is to_bucket=VALUE"),
    ],
)
def test_option_is_explained_by_its_parameter(name, step, refusal, note):
    assert explain(shipped()[name], step, refusal) == f"in this runbook, {note}"


def test_copy_without_the_parameter_is_told_what_to_add():
    source = "name: copy\nsteps:\n- {id: fence, do: region.failover}\n"
    assert explain(source, "fence", "pass --force").endswith("no parameter: give step fence `force: true`")
    assert explain(source, "fence", "run `dwctl bucket set b --owner x`") == ""
