"""The pages about upgrading and rolling back, typed as they stand, from the last release to this tree."""

import re
import shlex
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import pytest

from perf.upgrade.lab import Lab, dwd, lock_shelf
from perf.upgrade.wheels import TAGGED, THIS, wheel
from tests.integration.reader import Step, steps
from tests.support.daemons.upgrading import RATE, SPARSE_RATE, require_no_failure, serving
from tests.support.sampling import by_form

pytestmark = pytest.mark.campaign
ORDER = ("--soak", "5s", "--drain", "1s", "--waive", "backups")
ADDED = {"plan": ORDER, "start": (*ORDER, "--yes"), "finalize": ("--yes",), "rollback": ("--yes",)}
"""What the reader of a page adds to each verb of `dwctl upgrade`, who has no backups and no patience."""


def read_steps_to_this_tree(section: str) -> list[Step]:
    return [replace(step, command=re.sub(r"\d+\.\d+\.\d+", THIS, step.command)) for step in steps(section)]


def type_steps(lab: Lab, typed: Iterable[Step]) -> None:
    for step in typed:
        program, *words = shlex.split(step.command)
        if program == "dwctl":
            lab.ask(*words, *(ADDED.get(words[1], ()) if words[0] == "upgrade" else ()))
            continue
        artefact = f"dwd-{THIS}.slot"
        places = {"/etc/dwd/dwd.toml": lab.config(step.machine), artefact: wheel(THIS).with_name(artefact)}
        with lock_shelf():
            dwd(*(places.get(word, word) for word in words), "--slots", lab.slots)


def require_unknown_key_blocks(lab: Lab) -> None:
    """The daemon of n3 has read its file long ago. Only the new binary, which is asked, reads the key."""
    before = lab.config("n3").read_text()
    lab.config("n3").write_text(f"{before}\n[teleport]\nenabled = true\n")
    error = lab.ask("upgrade", "start", THIS, *ADDED["start"], code=4)["error"]
    lab.config("n3").write_text(before)
    assert error["fields"]["checks"] == "configuration", error
    assert re.search(r"n3: .*teleport: unknown section", error["message"]), error


def test_pages_about_upgrades_work_as_they_are_written(tmp_path: Path) -> None:
    with serving(tmp_path, TAGGED, THIS, rate=by_form(short=SPARSE_RATE, long=RATE)) as (lab, traffic):
        page = read_steps_to_this_tree("upgrade-a-cluster")
        plan = next(number for number, step in enumerate(page) if "upgrade plan" in step.command)
        type_steps(lab, page[:plan])
        require_unknown_key_blocks(lab)
        type_steps(lab, page[plan:])
        status = lab.ask("upgrade", "status")
        assert (status["upgrade"]["phase"], status["upgrade"]["waived"]) == ("finalized", ["backups"])
        assert status["way_back"].startswith("open: a rollback")
        assert [one["stage"] for one in status["passages"]] == ["done"] * 3
        type_steps(lab, steps("roll-back-an-upgrade"))
        assert set(lab.releases().values()) == {TAGGED}
        lab.ask("wait", "upgrade=rolled-back", "--timeout", "1m")
    require_no_failure(traffic)
