"""Classifies commands by their effect, which decides whether they get options such as --dry-run and --timeout.

A command that is not listed here is assumed to change the cluster, through `AdminClient.change`.
"""

READING_WORDS = frozenset(
    {
        "check",
        "compare",
        "explain",
        "get",
        "history",
        "links",
        "lint",
        "list",
        "log",
        "report",
        "show",
        "stat",
        "status",
    }
)
"""The last words that mark a command as read-only, such as "list" in `bucket list`."""
READING = frozenset(
    {
        "access of",
        "access who",
        "audit export",
        "audit key",
        "audit prove",
        "audit query",
        "audit tail",
        "audit verify",
        "backup missing",
        "backup open",
        "backup proof",
        "bucket mirrors",
        "bucket rules test",
        "cluster recover plan",
        "completion",
        "compliance classes",
        "compliance controls",
        "compliance crypto",
        "compliance evidence",
        "compliance verify",
        "debug bundle",
        "debug perf",
        "dev env",
        "diff",
        "doctor",
        "du",
        "events",
        "export",
        "failover readiness",
        "geo lag",
        "geo verify",
        "heal damaged",
        "job watch",
        "logs",
        "metrics graph",
        "metrics query",
        "object locate",
        "object neighbours",
        "object versions",
        "region accounts",
        "region health",
        "security events",
        "security lockouts",
        "security scan",
        "shard forecast",
        "shard hot",
        "sql query",
        "sql running",
        "sql usage",
        "top",
        "topology autopilot",
        "topology goals",
        "topology tree",
        "trace",
        "upgrade migrations",
        "upgrade plan",
        "validate test",
        "wait",
        "what-if",
        "why",
        "worker gateways",
    }
)
"""The read-only commands that READING_WORDS does not cover. Some save their output to a file the operator names."""
LOCAL = {
    "backup export": "copy the repository into volumes",
    "backup import": "verify the volumes, and copy them if --to is given",
    "backup keygen": "write a new identity",
    "context find": "save the nodes' current addresses in the context",
    "context forget": "remove the context",
    "context login": "create a context with the token, and make it the current context",
    "context trust": "replace the CAs that the context trusts",
    "context use": "make the cluster the current context",
    "dev down": "stop every daemon of the development cluster",
    "dev kill": "kill the daemon with SIGKILL",
    "dev link cut": "cut the links",
    "dev link delay": "delay the link",
    "dev link heal": "remove all faults from the links",
    "dev link one-way": "cut the link in one direction",
    "dev link rate": "limit the bandwidth of the link",
    "dev pause": "pause the daemon with SIGSTOP",
    "dev resume": "resume the daemon with SIGCONT",
    "dev run": "run a development cluster in the foreground",
    "dev start": "start the daemon",
    "dev stop": "stop the daemon",
    "dev up": "start a development cluster, and make it the current context",
    "login": "sign in, and create a context",
    "operator add": "write a new key, and add the operator to the cluster",
    "operator renew": "replace the certificate of this context",
    "runbook test": "run the runbook on a new development cluster",
    "security advisories build": "write a signed advisory database",
    "security advisories keygen": "write a new signing key",
}
"""The commands that change local files or processes, each with a description of what it does.

A dry run prints the description instead of running the command.
"""
OWN_PLANS = ("raft member ", "runbook ")
"""Prefixes of the commands that have --dry-run and --wait but get no --plan option.

--plan identifies an approved plan by its hash, and the plans of these commands have no hash.
"""
FOLLOWING = frozenset({"cluster verify", "job watch", "runbook status"})
"""The commands that watch a job's progress although they have no --wait option."""


def is_read_only_command(verb: str) -> bool:
    return verb in READING or verb.rpartition(" ")[2] in READING_WORDS
