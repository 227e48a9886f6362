"""Plays the years of companies on a real node and slapd, and compares all access with a model: `make company`.

It needs slapd, ldap-utils and `make ldap`. The logs of a failed run are kept.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from perf.upgrade.wheels import export_commit
from tests.company.checks import compare_requests, compare_reviews
from tests.company.client import Client, dwctl, report, share_connection
from tests.company.company import Company
from tests.support import child_processes
from tests.support.daemons.directories import BASE, LOOKUP, LOOKUP_WORD, group, person, person_dn, run_slapd
from tests.support.daemons.harness import clock
from tests.support.daemons.install import Node

AGREES, DIFFERS, BROKEN = "agrees", "DIFFERS", "NO RESULT"
SETTLE_SECONDS = 5.0
"""How long the manual allows a change to take."""
ENTRIES = f"dn: ou=other,{BASE}\nobjectClass: organizationalUnit\nou: other\n\n"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=30, help="how many seeds to run")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--steps", type=int, default=36, help="the events of one year")
    parser.add_argument("--jobs", type=int, default=10, help="how many seeds run at once")
    parser.add_argument("--commit", help="run the node of this commit, with only the commands of release 1.4")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the daemons must be ended
    root = Path(tempfile.mkdtemp(prefix="company-"))
    with ExitStack() as stack:
        pool = ThreadPoolExecutor(options.jobs)
        stack.callback(pool.shutdown, cancel_futures=True)
        play = partial(run_seed, options, *start_servers(stack, root, options.commit))
        results = list(pool.map(play, range(options.seed, options.seed + options.seeds)))
    report(f"{len(results)} seeds: {results.count(DIFFERS)} differ, {results.count(BROKEN)} without a result")
    if set(results) == {AGREES}:
        shutil.rmtree(root)
        return 0
    report(f"The logs and each seed's events are in {root}. Repeat a seed with: make company SEEDS=1 SEED=NUMBER")
    return 1


def start_servers(stack, root, commit):
    """Returns the node, the directory and a key for the IAM API."""
    if commit:
        (root / "source").mkdir()
        export_commit(commit, root / "source")
    slapd = stack.enter_context(run_slapd(root / "slapd", ENTRIES + person("boss") + group("board", person_dn("boss"))))
    node = Node(root / "node", source=root / "source" if commit else None)
    os.environ.update(node.env | child_processes.daemon_environment() | {"GRPC_VERBOSITY": "NONE"})
    node.init()
    daemon = stack.enter_context(node.daemon())
    node.wait_ready(daemon)
    child_processes.require_running(daemon.process.pid)
    stack.enter_context(share_connection())
    dwctl("settings", "set", "security.monitor=off", "--yes")  # so many ended keys would lock the address out
    (root / "lookup").write_text(LOOKUP_WORD)
    account = f"--bind-dn={LOOKUP}", f"--password-file={root / 'lookup'}"
    dwctl("ldap", "set", f"--server={slapd.url}", *account, f"--user-base={BASE}", "--sync-every=1s")
    dwctl("user", "create", "terraform")
    dwctl("user", "set", "terraform", "--iam-api")
    key = dwctl("key", "create", "terraform")
    return node, slapd, (key["id"], key["secret"])


def run_seed(options, node, slapd, iam_key, seed):
    history = []
    with closing(Client(node)) as client:
        company = Company(seed, client, slapd, iam_key, as_1_4=bool(options.commit))
        try:
            history.append(company.set_up())
            while not (faults := find_differences(company)) and len(history) <= options.steps:
                while not (event := company.random.choice(company.list_events())()):
                    pass
                history.append(event)
            if not faults:
                company.tear_down()
            result = DIFFERS if faults else AGREES
        except Exception:  # noqa: BLE001 - one broken seed must not hide the others
            result, faults = BROKEN, [traceback.format_exc()]
    (node.root.parent / f"{seed}.txt").write_text("\n".join([*history, *faults, ""]))
    counts = f"{len(history[1:])} events, {len(company.model.credentials)} credentials, {client.requests} requests"
    report("\n  ".join([f"seed {seed}: {result} ({counts})", *([*history[-1:], *faults[:3]] if faults else [])]))
    return result


def find_differences(company):
    """Returns the differences from the model that outlast SETTLE_SECONDS."""
    choose, deadline = company.random.choice, clock.monotonic() + SETTLE_SECONDS
    kind, folder = choose(["list", "write", "delete", "administer"]), choose(company.folders)
    user = choose([user for user in company.model.users if user.exists or user.login])
    while True:
        is_last = clock.monotonic() > deadline
        faults = list(compare_requests(company, kind, folder))
        if not company.as_1_4:
            faults += compare_reviews(company, user, through_dwctl=kind == "list")
        company.client.close()
        if is_last or not faults:
            return faults
        time.sleep(SETTLE_SECONDS / 4)


if __name__ == "__main__":
    sys.exit(main())
