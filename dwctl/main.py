"""The command tree of dwctl and the one place where errors become exit codes."""

from __future__ import annotations

from dwd.base.requirements import refuse_unsupported

refuse_unsupported()  # before the imports that would fail less clearly

import gc
import os
import re
import sys
from importlib import import_module
from typing import Annotated

import typer

from dwctl.cmdline.dispatch import run
from dwctl.commands import completion
from dwctl.output import Output, print_exact, print_line
from dwd.base.errors import DwError
from dwd.base.escaping import accept_any_character
from dwd.base.exits import Exit, exit_code
from dwd.base.version import VERSION

INTERRUPTED = 130
PIPE_CLOSED = 141
"""Shells use these exit codes: 128 plus the number of SIGINT or SIGPIPE."""
COLLECT_AFTER_OBJECTS = 100_000
"""A start makes fewer objects than this and hardly any garbage, so the collector does not run in it."""
GROUPS = {
    "cluster": ("dwctl.commands.cluster.verbs", "The cluster as a whole: status, tier, verify, recover."),
    "node": ("dwctl.commands.node.verbs", "Nodes: list, show, let in, maintenance, drain, replace, remove."),
    "device": ("dwctl.commands.blocks.device", "Devices: list, show, drain, undrain, retire."),
    "topology": ("dwctl.commands.cluster.topology", "Failure domains and what is survived: tree, goals, autopilot."),
    "layout": ("dwctl.commands.blocks.layout", "Which devices hold what: show, plan, apply, revert, auto."),
    "heal": ("dwctl.commands.blocks.heal", "Repair and rebalance: status, list, retry, pace."),
    "scrub": ("dwctl.commands.blocks.scrub", "Verifying what is stored: start, status, period."),
    "alert": (
        "dwctl.commands.features.alerting.verbs",
        "What is wrong, and who is told: list, ack, silence, channels.",
    ),
    "incident": (
        "dwctl.commands.features.compliance.incident",
        "What went wrong, and its time line: open, update, close, list, show.",
    ),
    "slo": ("dwctl.commands.features.slo", "Objectives and error budgets: status, explain, report, apply."),
    "compliance": (
        "dwctl.commands.features.compliance.verbs",
        "HIPAA, PCI-DSS, SOC 2, ISO 27001: enable, status, test, report.",
    ),
    "job": ("dwctl.commands.meta.job", "Long work: list, start, show, watch, cancel, pause, resume."),
    "upgrade": (
        "dwctl.commands.features.upgrade.verbs",
        "Another release, and back: plan, start, status, rollback, finalize.",
    ),
    "raft": ("dwctl.commands.raft.verbs", "The consensus groups: status, member, transfer, compact."),
    "shard": ("dwctl.commands.cluster.shard.verbs", "Ranges of keys: load, hot keys, forecast, split, merge, move."),
    "bucket": ("dwctl.commands.objects.bucket", "Buckets: create, list, show, change, empty, delete."),
    "access": (
        "dwctl.commands.objects.access",
        "Who may do what with buckets and objects: explain, show, new-buckets.",
    ),
    "profile": ("dwctl.commands.blocks.profile", "How data survives losses: profiles, and which is chosen."),
    "object": ("dwctl.commands.objects.object_", "Objects: put, get, list, stat, cp, delete."),
    "sql": (
        "dwctl.commands.features.sql.verbs",
        "Read-only SQL over objects and the cluster: query, table, history, usage.",
    ),
    "lifecycle": ("dwctl.commands.objects.lifecycle", "Lifecycle rules of buckets: show, set-day."),
    "region": ("dwctl.commands.regions.region", "Regions: found a federation, join it, change it."),
    "failover": ("dwctl.commands.regions.failover", "Fail over a leader, a node, a zone or a region, and back."),
    "drill": ("dwctl.commands.features.drills", "Rehearse disasters, and measure the recovery."),
    "geo": ("dwctl.commands.regions.geo", "Replication between regions: watch it, prove it, steer it."),
    "backup": ("dwctl.commands.features.backup.backup", "Backups: repositories, policies, runs, verification."),
    "runbook": ("dwctl.commands.features.runbooks", "Rehearse and run procedures, with approvals and undo."),
    "remote": ("dwctl.commands.objects.remote", "Other S3 servers: add, list, remove."),
    "storage-class": ("dwctl.commands.objects.storage_class", "Storage classes of S3: list, set."),
    "user": ("dwctl.commands.objects.user", "Users of the object API: create, list, enable, disable, delete."),
    "key": ("dwctl.commands.objects.key", "Access keys for S3: create, enable, disable, delete."),
    "keyring": ("dwctl.commands.net.keyring", "Keys of data at rest: status, rotate, named keys, defaults."),
    "operator": ("dwctl.commands.api.operator", "Operators and their certificates: add, list, show, renew, revoke."),
    "token": ("dwctl.commands.api.token", "Tokens of the REST API: create, list, show, revoke."),
    "security": (
        "dwctl.commands.features.intrusion.verbs",
        "Attacks and weaknesses: status, events, lockouts, scan, siem.",
    ),
    "audit": ("dwctl.commands.features.audit.verbs", "Who did what: query, tail, export, verify, prove, anchor."),
    "worker": ("dwctl.commands.node.worker", "Background work (repair, collection, layout): list, set, gateways."),
    "settings": (
        "dwctl.commands.cluster.settings.verbs",
        "Settings of the cluster: list, set, explain, history, rollback.",
    ),
    "config": ("dwctl.commands.node.config", "What the nodes' own files say: show."),
    "metrics": ("dwctl.commands.features.metrics.verbs", "What the nodes have measured: list, query, graph."),
    "debug": ("dwctl.commands.features.diagnosis.debug", "Finding the cause: bundle, perf."),
    "validate": ("dwctl.commands.api.validate", "What is accepted from outside: explain, test."),
    "context": ("dwctl.commands.context", "Which cluster dwctl talks to: list, use, login, show, find, forget, trust."),
    "dev": ("dwctl.dev.commands", "A development cluster on this machine: run it, watch it, break it."),
}
"""The module whose `app` is each group of verbs, and what the group is for."""
VERBS = {
    "status": "dwctl.commands.cluster.verbs",
    "top": "dwctl.commands.features.diagnosis.top",
    "console": "dwctl.commands.api.console",
    "doctor": "dwctl.commands.features.diagnosis.doctor",
    "events": "dwctl.commands.cluster.events",
    "why": "dwctl.commands.features.diagnosis.why",
    "wait": "dwctl.commands.cluster.wait",
    "restore": "dwctl.commands.features.backup.restore",
    "completion": "dwctl.commands.completion",
}
"""The verbs that have no noun. The module of each has a function of that name, and an EXAMPLE."""
HEADINGS = {
    "Everyday": ("status", "top", "doctor", "why", "events", "alert", "node", "bucket", "object", "console"),
    "Cluster": ("cluster", "device", "layout", "topology", "heal", "scrub", "shard", "raft", "upgrade", "settings"),
    "Data": ("profile", "lifecycle", "storage-class", "remote", "sql"),
    "Users and access": ("user", "key", "access", "operator", "token", "keyring"),
    "Regions and recovery": ("region", "geo", "failover", "backup", "restore", "drill", "runbook"),
    "Monitoring": ("metrics", "slo", "job", "worker", "config", "debug"),
    "Security and compliance": ("security", "audit", "compliance", "incident", "validate"),
    "Scripting and development": ("context", "wait", "completion", "dev"),
}
"""How `dwctl --help` lists the commands."""
OVERVIEW = {"--help", "-h", "--version"}
"""These first words only list the groups. None is loaded for that."""
VersionFlag = Annotated[
    bool,
    typer.Option(
        "--version", is_eager=True, callback=lambda asked: print_version(asked=asked), help="Print the version."
    ),
]


def options(_version: VersionFlag = False) -> None:
    """Operate a dwd storage cluster."""


def print_version(*, asked: bool) -> None:
    if asked:
        print_line(f"dwctl {VERSION}")
        raise typer.Exit


def command_tree(first_word: str = "") -> typer.Typer:
    """Returns all commands, or only the group that a command line begins with: loading all is slow."""
    app = typer.Typer(
        name="dwctl",
        help="Operate a dwd storage cluster.\n\n"
        "`dwctl help COMMAND` explains a command. `dwctl help topics` lists the pages of the manual.",
        context_settings={"obj": HEADINGS} if first_word not in {*GROUPS, *VERBS} else {},
        epilog="Exit codes: 0 done, 1 failed, 2 usage, 3 not found, 4 refused by a safety check, 5 unavailable "
        "(nothing was changed), 6 outcome not known, 7 not allowed, 8 conflict.",
        add_completion=False,
    )
    app.callback()(options)
    if first_word in GROUPS:
        module, purpose = GROUPS[first_word]
        app.add_typer(import_module(module).app, name=first_word, help=purpose)
        return app
    if first_word not in VERBS:
        for name, (module, purpose) in GROUPS.items():
            app.add_typer(
                typer.Typer() if first_word in OVERVIEW else import_module(module).app, name=name, help=purpose
            )
    for name in [first_word] if first_word in VERBS else VERBS:
        found = import_module(VERBS[name])
        app.command(epilog=found.EXAMPLE)(getattr(found, name))
    return app


def main() -> None:
    """Entry point: run the command, print errors with what to do next, exit with the code of their kind."""
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # read when grpc is imported; its core else prints to stderr
    accept_any_character(sys.stdout)
    words, thresholds = sys.argv[1:], gc.get_threshold()
    gc.set_threshold(COLLECT_AFTER_OBJECTS)
    try:
        sys.exit(_complete(words) if completion.VARIABLE in os.environ else _run(words))
    except BrokenPipeError:
        for stream in (sys.stdout, sys.stderr):  # what is left in them would fail again when Python ends
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
        sys.exit(PIPE_CLOSED)
    except (KeyboardInterrupt, typer.Abort):
        sys.exit(INTERRUPTED)
    finally:
        gc.set_threshold(*thresholds)


def _run(words: list[str]) -> int:
    try:
        return run(command_tree, words)
    except DwError as error:  # the line was not understood, so its options are looked for as text
        Output(as_json=bool(re.search(r" --(json|output[ =](json|yaml)) ", f" {' '.join(words)} "))).error(error)
        return exit_code(error)


def _complete(words: list[str]) -> int:
    from dwctl.cmdline.completer import completions

    for line in completions(command_tree, words):
        print_exact(line)
    return Exit.DONE


if __name__ == "__main__":
    main()
