"""Suggests the command that the user may have meant after typing an unknown one."""

from collections.abc import Iterable, Sequence
from difflib import get_close_matches

SUGGESTIONS_MAX = 4
LIKENESS_MIN = 0.7
EVERYDAY = ("bucket", "object")
"""The nouns that are offered for another tool's verb, such as `ls`."""
SYNONYMS = {
    "add": ("create", "join-token"),
    "create": ("add",),
    "delete": ("remove", "revoke"),
    "describe": ("show",),
    "get": ("show", "list"),
    "info": ("show", "status"),
    "ls": ("list",),
    "remove": ("delete", "retire"),
    "rm": ("delete", "remove"),
    "show": ("status", "stat"),
    "status": ("show", "list"),
    **dict.fromkeys(("disk", "disks", "drive", "drives", "osd", "volume"), ("device",)),
    **dict.fromkeys(("host", "hosts", "member", "members", "server", "servers"), ("node",)),
    **dict.fromkeys(("accesskey", "svcacct"), ("key create", "key list")),
    **dict.fromkeys(("df", "usage"), ("du",)),
    **dict.fromkeys(("replicate", "replication"), ("geo", "region")),
    "alias": ("context",),
    "auth": ("access", "user"),
    "batch": ("job",),
    "health": ("status", "doctor"),
    "idp": ("oidc", "ldap"),
    "ilm": ("lifecycle",),
    "kms": ("keyring",),
    "mon": ("raft",),
    "orch": ("node", "device"),
    "pool": ("bucket", "profile"),
    "prometheus": ("metrics",),
    "snapshot": ("backup",),
    "support": ("debug",),
    "watch": ("trace", "events"),
    "anonymous": ("bucket set", "access show"),
    "balancer": ("layout plan", "heal status"),
    "backup restore": ("restore",),
    "backup create": ("backup run",),
    "cat": ("object get",),
    "cluster-info": ("cluster status", "status"),
    "config get": ("settings get",),
    "config set": ("settings set",),
    "config use-context": ("context use",),
    "cordon": ("node maintenance on",),
    "crash": ("logs", "debug bundle"),
    "decommission": ("node remove", "device retire"),
    "edit": ("export", "apply", "settings set"),
    **dict.fromkeys(("edit-config", "reload"), ("settings set",)),
    **dict.fromkeys(("encrypt", "retention"), ("bucket set",)),
    "failback": ("failover back",),
    "find": ("object list",),
    "get pods": ("node list",),
    "history": ("failover history", "events"),
    "legalhold": ("compliance hold place",),
    "mb": ("bucket create",),
    "osd df": ("device list",),
    "osd out": ("device drain",),
    "osd tree": ("topology tree",),
    "pg": ("heal status", "layout show"),
    "pipe": ("object put",),
    "rb": ("bucket delete",),
    "rebalance": ("heal status", "layout plan"),
    "reinit": ("node replace",),
    **dict.fromkeys(("restart", "rollout", "service"), ("node restart",)),
    "show-config": ("settings list", "config show"),
    "switchover": ("failover region", "failover leader"),
    "uncordon": ("node maintenance off",),
    "undelete": ("trash restore",),
    "version": ("--version", "upgrade status"),
    "whoami": ("context show",),
}
"""Maps names from other tools to their likely equivalents. These are hints, and never run as aliases.

A word that maps to words stands for them at any depth. An entry with a space maps the start of a line to commands.
"""


def suggest_commands(known: Sequence[str], words: Sequence[str], commands: Iterable[str]) -> list[str]:
    """Returns the commands that the user may have meant by the unrecognized `words`.

    `known` holds the preceding words, which were recognized.
    """
    paths = [tuple(command.split()) for command in commands]
    typed = [word.lower() for word in words if not word.startswith("-")]
    typed = typed[not known and typed[:1] == ["admin"] :][:2]  # as in `mc admin heal`
    if not typed:
        return []
    if phrase := SYNONYMS.get(" ".join((*known, *typed)[:2])) if known or typed[1:] else None:
        return list(phrase)
    whole = [command for command in SYNONYMS.get(typed[0], ()) if " " in command]
    if whole and not known:
        return list(SYNONYMS[typed[0]])
    matches = _find_similar(tuple(known), typed, paths)
    if not known:
        swapped = _find_similar((), typed[::-1], paths) if len(typed) > 1 else []
        verbs = [path for path in paths if path[-1] == typed[0]]
        if (typed[0],) not in paths and typed[0] not in SYNONYMS:
            matches = verbs or matches  # a verb without its noun ("drain n2") beats a look-alike
        everyday = [path for path in paths if path[0] in EVERYDAY and path[-1] in SYNONYMS.get(typed[0], ())]
        # A verb before its noun ("list buckets") comes first.
        matches = [path for path in swapped if len(path) > 1] or matches or everyday or verbs
    return [" ".join(path) for path in matches[:SUGGESTIONS_MAX]] or whole


def _find_similar(
    known: tuple[str, ...], words: Sequence[str], paths: Sequence[tuple[str, ...]]
) -> list[tuple[str, ...]]:
    """Returns the commands under `known` that resemble the first word.

    If some of them have a subcommand that resembles the next word, only those subcommands are returned.
    """
    names = [path[-1] for path in paths if path[:-1] == known]
    word = words[0]
    similar = (
        [name for name in names if name == word]
        or [name for name in SYNONYMS.get(word, ()) if name in names]
        or [name for name in names if name.startswith(word)]
        or get_close_matches(word, names, cutoff=LIKENESS_MIN)
    )
    matches = [(*known, name) for name in similar]
    longer = [path for start in matches for path in _find_similar(start, words[1:], paths)] if words[1:] else []
    return longer or matches
