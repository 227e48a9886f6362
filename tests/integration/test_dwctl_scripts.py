"""dwctl as scripts use it, on real daemons. It runs in this process where it can, which saves its starts."""

import json
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from dwctl.cmdline import effects
from dwctl.main import run_command_line
from tests.support.cli.schemas import breaches
from tests.support.cli.stage import has, verbs
from tests.support.daemons.harness import Cluster, Ran, run, until

pytestmark = pytest.mark.integration
Dwctl = Callable[..., Ran]
ENDLESS_OR_SLOW = frozenset({"top", "trace", "doctor", "debug bundle", "debug perf"})
WITHOUT_SCHEMA = frozenset({"audit verify", "security scan"})


@pytest.fixture
def dwctl(cluster: Cluster, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Dwctl:
    for name, value in cluster.env.items():
        monkeypatch.setenv(name, value)

    def ran(line: str) -> Ran:
        code = run_command_line(line.split())
        said = capfd.readouterr()
        return Ran(code=int(code), out=said.out, err=said.err)

    return ran


@pytest.mark.slow
def test_real_answers_are_as_the_published_schemas_say(cluster: Cluster, dwctl: Dwctl) -> None:
    bare = (verb for verb, command in verbs().items() if not any(one.required for one in command.params))
    asked = {verb: verb for verb in bare if effects.is_read_only_command(verb) and has(verb, "--json")}
    asked |= {"node show": "node show n2", "why": "why cluster", "scrub start": "scrub start --dry-run"}
    asked |= {"dry-run": "bucket create never --dry-run", "error": "bucket show never", "wait": "wait node/n2=up"}
    asked |= {"sql query": "sql select(1)"}
    answered = 0
    for verb, line in asked.items():
        if verb in ENDLESS_OR_SLOW | WITHOUT_SCHEMA:
            continue
        ran = dwctl(f"{line} --json")
        errors = ran.err.splitlines() if ran.code else ()  # an empty list has only its summary on stderr
        documents = [(verb, one) for one in ran.out.splitlines()] or [("error", one) for one in errors]
        assert not [breach for name, one in documents for breach in breaches(name, json.loads(one))]
        answered += bool(ran.out)
    assert answered > 40
    assert not breaches("dev up", {"schema_version": 1, **cluster.document})


def test_the_second_of_two_operators_is_told_who_came_first(dwctl: Dwctl, tmp_path: Path) -> None:
    dwctl(f"operator add second-at-once --out {tmp_path}").good()
    start = "job start cluster.verify pages=yes --yes --no-wait --json"

    def paused() -> str | None:
        job = dwctl(start).good().json["job"]
        return job if dwctl(f"job pause {job}").code == 0 else None  # it may have ended already

    job = until("a job is live", paused)
    try:
        assert dwctl(start).good().json["job"] == job
        second = until(
            "the nodes know the operator", lambda: (r := dwctl(f"{start} --context {tmp_path}")).code != 7 and r
        )
        assert (second.code, second.json["error"]["fields"]) == (8, {"job": job})
        assert "operator/operator has already started" in second.json["error"]["message"]
        assert dwctl(f"job watch {job} --timeout 0s").code == 6
    finally:
        dwctl(f"job cancel {job} --yes")
        dwctl("operator revoke second-at-once --yes")
    dwctl(f"wait job/{job}=ended").good()


def test_the_tab_key_offers_the_nodes_of_the_cluster(cluster: Cluster, tmp_path: Path) -> None:
    env = {**cluster.env, "_DWCTL_COMPLETE": "1", "XDG_CACHE_HOME": str(tmp_path)}
    offered = until("nodes are offered", lambda: run("dwctl.main", "node", "drain", "", env=env).out)
    assert sorted(line.split()[0] for line in offered.splitlines()) == cluster.names


def test_s3cmd_works_with_the_configuration_of_dev_env(dwctl: Dwctl, tmp_path: Path) -> None:
    (file := tmp_path / "s3cfg").write_text(dwctl("dev env --for s3cmd").good().out)
    env = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    subprocess.run([Path(sys.executable).with_name("s3cmd"), "-c", file, "ls"], env=env, check=True, timeout=60)
