"""The command tree of dwctl and the one place where errors become exit codes."""

from dwd.base.requirements import exit_if_unsupported

exit_if_unsupported()  # before the imports that would fail less clearly

# These wait until `main` has made their own imports lazy. An old Python could not parse the keyword `lazy`.
__lazy_modules__ = ("typer", "dwctl.cmdline.dispatch", "dwctl.commands", "dwctl.output", "dwctl.cmdline.completer")

import atexit
import gc
import os
import re
import sys
from importlib import import_module
from typing import Annotated

import typer

from dwctl.cmdline.completer import completions
from dwctl.cmdline.dispatch import run
from dwctl.commands import completion
from dwctl.output import Output, print_exact, print_line
from dwd.base.errors import DwError
from dwd.base.escaping import escape_unencodable
from dwd.base.exits import Exit, exit_code
from dwd.base.version import VERSION

INTERRUPTED = 130
PIPE_CLOSED = 141
"""The exit code after a closed pipe. As in shells, it is 128 plus the number of the signal, SIGPIPE."""
COLLECT_AFTER_OBJECTS = 100_000
"""The garbage collector's threshold. Startup allocates fewer objects than this, so it triggers no collection."""
LAZY_IMPORTERS = ("dwctl.", "dwd.base.", "dwd.pb.admin.stubs.", "cryptography.", "grpc.", "typer.")
"""The packages whose imports are all put off until first use, as are those of the standard library.

In any other module, even an import with the keyword `lazy` runs at once.

Hazard: a package does not belong here if it imports modules for their side effects. The daemon's features do, to
register what they declare, and so does generated protobuf code.
"""
GROUPS = {
    "cluster": ("dwctl.commands.cluster.verbs", "Manage the cluster: status, tier, verify, recover."),
    "node": ("dwctl.commands.node.verbs", "Manage nodes: list, join-token, drain, replace, remove."),
    "device": ("dwctl.commands.blocks.device", "Manage storage devices: list, drain, undrain, retire."),
    "topology": ("dwctl.commands.cluster.topology", "Show failure domains, survival goals and autopilot."),
    "layout": ("dwctl.commands.blocks.layout", "Manage data placement: show, plan, apply, revert."),
    "heal": ("dwctl.commands.blocks.heal", "Monitor and tune repair and rebalancing."),
    "scrub": ("dwctl.commands.blocks.scrub", "Verify stored data: start, status, period."),
    "alert": (
        "dwctl.commands.features.alerting.verbs",
        "Manage alerts, silences, rules and channels.",
    ),
    "incident": (
        "dwctl.commands.features.compliance.incident",
        "Track incidents: open, update, close, list, show.",
    ),
    "slo": ("dwctl.commands.features.slo", "Track service level objectives and error budgets."),
    "compliance": (
        "dwctl.commands.features.compliance.verbs",
        "Enforce and report on HIPAA, PCI-DSS, SOC 2, ISO 27001.",
    ),
    "job": ("dwctl.commands.meta.job", "Manage long-running jobs: list, watch, cancel, pause."),
    "upgrade": (
        "dwctl.commands.features.upgrade.verbs",
        "Upgrade the cluster: plan, start, rollback, finalize.",
    ),
    "raft": ("dwctl.commands.raft.verbs", "Manage Raft groups: status, member, transfer, compact."),
    "shard": ("dwctl.commands.cluster.shard.verbs", "Manage metadata shards: list, split, merge, move."),
    "bucket": ("dwctl.commands.objects.bucket", "Manage buckets: create, list, set, empty, delete."),
    "access": (
        "dwctl.commands.objects.access",
        "Inspect bucket and object permissions.",
    ),
    "profile": ("dwctl.commands.blocks.profile", "List and explain redundancy profiles."),
    "object": ("dwctl.commands.objects.object_", "Manage objects: put, get, list, stat, cp, delete."),
    "sql": (
        "dwctl.commands.features.sql.verbs",
        "Run read-only SQL on objects and cluster state.",
    ),
    "lifecycle": ("dwctl.commands.objects.lifecycle", "Inspect bucket lifecycle rules: show, set-day."),
    "region": ("dwctl.commands.regions.region", "Manage federated regions: init, invite, join, remove."),
    "failover": ("dwctl.commands.regions.failover", "Fail over a leader, node, zone or region, or fail back."),
    "drill": ("dwctl.commands.features.drills", "Run disaster recovery drills and measure the results."),
    "geo": ("dwctl.commands.regions.geo", "Monitor and manage replication between regions."),
    "backup": ("dwctl.commands.features.backup.backup", "Manage backups: repositories, policies, verification."),
    "trash": ("dwctl.commands.features.trash", "Recover deleted objects: list, restore, purge."),
    "runbook": ("dwctl.commands.features.runbooks", "Test and run procedures, with approvals and undo."),
    "remote": ("dwctl.commands.objects.remote", "Manage remote S3 servers: add, list, remove."),
    "storage-class": ("dwctl.commands.objects.storage_class", "Manage S3 storage classes: list, set."),
    "user": ("dwctl.commands.objects.user", "Manage users: create, list, enable, disable, delete."),
    "key": ("dwctl.commands.objects.key", "Manage S3 access keys: create, list, disable, delete."),
    "policy": ("dwctl.commands.objects.policy", "Manage IAM policies: set, list, attach, detach."),
    "group": ("dwctl.commands.objects.group", "Manage groups of users: create, list, add, remove."),
    "role": ("dwctl.commands.objects.role", "Manage roles for temporary credentials (STS)."),
    "ldap": ("dwctl.commands.features.ldap", "Connect LDAP or Active Directory: set, attach, sign-on, test."),
    "oidc": ("dwctl.commands.objects.oidc", "Manage OpenID Connect providers: set, sign-on, list, delete."),
    "migrate": ("dwctl.commands.objects.migrate", "Move users, policies, buckets and objects from MinIO."),
    "keyring": ("dwctl.commands.net.keyring", "Manage encryption keys for data at rest."),
    "certificate": ("dwctl.commands.net.certificate", "Serve S3 over TLS on all nodes: set, list."),
    "operator": ("dwctl.commands.api.operator", "Manage operators and their certificates."),
    "token": ("dwctl.commands.api.token", "Manage REST API tokens: create, list, show, revoke."),
    "security": (
        "dwctl.commands.features.intrusion.verbs",
        "Monitor attacks, lockouts and vulnerabilities.",
    ),
    "approval": ("dwctl.commands.features.approvals", "Review destructive operations: list, approve, cancel."),
    "audit": ("dwctl.commands.features.audit.verbs", "Search, export and verify the audit log."),
    "worker": ("dwctl.commands.node.worker", "Manage background workers: list, set, gateways."),
    "settings": (
        "dwctl.commands.cluster.settings.verbs",
        "Manage cluster settings: list, set, history, rollback.",
    ),
    "config": ("dwctl.commands.node.config", "Show a node's running configuration."),
    "metrics": ("dwctl.commands.features.metrics.verbs", "Query and plot metrics: list, query, graph."),
    "debug": ("dwctl.commands.features.diagnosis.debug", "Collect support bundles and run benchmarks."),
    "validate": ("dwctl.commands.api.validate", "Explain and test input validation rules."),
    "context": ("dwctl.commands.context", "Choose which cluster dwctl connects to."),
    "dev": ("dwctl.dev.commands", "Run a local development cluster and inject faults."),
}
"""Maps each command group to the module that defines its `app`, and to its help text."""
VERBS = {
    "status": "dwctl.commands.cluster.verbs",
    "top": "dwctl.commands.features.diagnosis.top",
    "console": "dwctl.commands.api.console",
    "login": "dwctl.commands.api.login",
    "doctor": "dwctl.commands.features.diagnosis.doctor",
    "events": "dwctl.commands.cluster.events",
    "trace": "dwctl.commands.features.diagnosis.trace",
    "logs": "dwctl.commands.features.diagnosis.logs",
    "du": "dwctl.commands.features.du",
    "why": "dwctl.commands.features.diagnosis.why",
    "what-if": "dwctl.commands.cluster.what_if",
    "wait": "dwctl.commands.cluster.wait",
    "restore": "dwctl.commands.features.backup.restore",
    "undo": "dwctl.commands.features.undo",
    "export": "dwctl.commands.features.apply.export",
    "diff": "dwctl.commands.features.apply.diff",
    "apply": "dwctl.commands.features.apply.apply",
    "completion": "dwctl.commands.completion",
}
"""Maps each top-level command to its module. The module defines a function named like the command, and EXAMPLE."""
HEADINGS = {
    "Everyday": ("status", "top", "doctor", "why", "events", "alert", "node", "bucket", "object", "console"),
    "Cluster": ("cluster", "device", "layout", "topology", "heal", "scrub", "shard", "raft", "upgrade", "settings"),
    "Data": ("du", "profile", "lifecycle", "trash", "storage-class", "remote", "migrate", "sql"),
    "Users and access": (
        "user",
        "key",
        "policy",
        "group",
        "role",
        "oidc",
        "ldap",
        "access",
        "operator",
        "token",
        "keyring",
        "certificate",
    ),
    "Regions and recovery": ("region", "geo", "failover", "backup", "restore", "undo", "drill", "runbook", "what-if"),
    "Monitoring": ("trace", "logs", "metrics", "slo", "job", "worker", "config", "debug"),
    "Security and compliance": ("security", "approval", "audit", "compliance", "incident", "validate"),
    "Scripting and development": ("export", "diff", "apply", "context", "login", "wait", "completion", "dev"),
}
"""The section headings of `dwctl --help`, with the commands listed under each."""
OVERVIEW = {"--help", "-h", "--version"}
"""The options that need only the names of the command groups.

If the command line starts with one of these options, the groups' subcommands are not loaded.
"""


def options(
    _version: Annotated[
        bool,
        typer.Option(
            "--version", is_eager=True, callback=lambda asked: print_version(asked=asked), help="Print the version."
        ),
    ] = False,
) -> None:
    """Operate a dwd storage cluster."""


def print_version(*, asked: bool) -> None:
    if asked:
        print_line(f"dwctl {VERSION}")
        raise typer.Exit


def command_tree(first_word: str = "") -> typer.Typer:
    """Builds the command tree.

    If `first_word` names a group or command, only that part is loaded, because loading everything is slow.
    """
    app = typer.Typer(
        name="dwctl",
        help=(
            "Operate a dwd storage cluster.\n\nRun `dwctl help COMMAND` for help on a command, or `dwctl help "
            "topics` to list the manual pages."
        ),
        context_settings={"obj": HEADINGS} if first_word not in {*GROUPS, *VERBS} else {},
        epilog=(
            "Exit codes: 0 success, 1 failure, 2 usage error, 3 not found, 4 blocked by a safety check, 5 "
            "unavailable (nothing was changed), 6 outcome unknown, 7 permission denied, 8 conflict."
        ),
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
        command_module = import_module(VERBS[name])
        app.command(name, epilog=command_module.EXAMPLE)(getattr(command_module, name.replace("-", "_")))
    return app


def main() -> None:
    """Sets up the process for a short life, runs its command line, and exits."""
    sys.set_lazy_imports_filter(_may_import_lazily)
    sys.set_lazy_imports("all")
    gc.set_threshold(COLLECT_AFTER_OBJECTS)
    atexit.register(gc.freeze)  # or Python would search all modules for garbage several times while it exits
    sys.exit(run_command_line(sys.argv[1:]))


def run_command_line(words: list[str]) -> int:
    """Runs the command, prints any error with its hint, and returns the matching exit code."""
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # read when grpc is imported; its core else prints to stderr
    escape_unencodable(sys.stdout)
    try:
        return _print_completions(words) if completion.VARIABLE in os.environ else _run(words)
    except BrokenPipeError:
        for stream in (sys.stdout, sys.stderr):  # what is left in them would fail again when Python ends
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
        return PIPE_CLOSED
    except KeyboardInterrupt:
        return INTERRUPTED


def _may_import_lazily(importer: str | None, _imported: str, _names: tuple[str, ...] | None) -> bool:
    name = importer or ""
    return f"{name}.".startswith(LAZY_IMPORTERS) or name.partition(".")[0] in sys.stdlib_module_names


def _run(words: list[str]) -> int:
    try:
        return run(command_tree, words)
    except typer.Abort:
        return INTERRUPTED
    except DwError as error:  # the line was not understood, so its options are looked for as text
        Output(as_json=bool(re.search(r" --(json|output[ =](json|yaml)) ", f" {' '.join(words)} "))).error(error)
        return exit_code(error)


def _print_completions(words: list[str]) -> int:
    for line in completions(command_tree, words):
        print_exact(line)
    return Exit.DONE


if __name__ == "__main__":
    main()
