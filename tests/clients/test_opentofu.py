"""OpenTofu's S3 backend: state, workspaces, and the lock file beside the state."""

import json
from pathlib import Path

import pytest

from tests.clients.cluster import S3, program, run


def test_state_is_kept_and_a_held_lock_stops_a_run(s3: S3, bucket: str, tmp_path: Path) -> None:
    without_sts = {"skip_credentials_validation": True, "skip_requesting_account_id": True}
    backend = {"bucket": bucket, "key": "state", "use_lockfile": True, "use_path_style": True, **without_sts}
    module = {
        "terraform": {"backend": {"s3": backend}},
        "variable": {"colour": {}},
        "output": {"colour": {"value": "${var.colour}"}},
    }
    (tmp_path / "main.tf.json").write_text(json.dumps(module))

    def tofu(*words: str) -> str:
        return run(program("tofu"), f"-chdir={tmp_path}", *words, environment=s3.environment)

    tofu("init")
    tofu("apply", "-auto-approve", "-var=colour=red")
    s3.boto3().put_object(Bucket=bucket, Key="state.tflock", Body=b'{"ID": "another run"}', IfNoneMatch="*")
    with pytest.raises(AssertionError, match="Error acquiring the state lock"):
        tofu("apply", "-auto-approve", "-var=colour=blue")
    assert tofu("output", "-raw", "colour") == "red"
    tofu("force-unlock", "-force", "another run")
    tofu("apply", "-auto-approve", "-var=colour=blue")
    state = json.load(s3.boto3().get_object(Bucket=bucket, Key="state")["Body"])
    assert state["outputs"]["colour"]["value"] == "blue"
    tofu("workspace", "new", "staging")
    assert tofu("workspace", "list").split() == ["default", "*", "staging"]
