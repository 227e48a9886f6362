"""Writes docs/jobs.md: the arguments of every kind of job. `make docs` fails for a kind that is missing here."""

from dwd.api.plugins.registry import REGISTERED

HEAD = """# Job arguments

`make docs` generates this page. Pass these arguments to `dwctl job start KIND NAME=VALUE`, to
[`Client.plan`](scripting.md#script-in-python), to a runbook's job step, or as strings to `POST /api/v1/jobs`.
Arguments marked * are required. Of several choices, the first is the default. See also [Rights](rights.md)."""

NODE = {"node*": "The node's name or ID."}
DEVICE = {"device*": "The device's ID."}
BUCKET = {"bucket*": "The bucket."}
REPO = {"repo*": "The repository."}
SHARD = {"shard*": "The shard's number."}
REASON = {"reason": "One line for the failover history."}
PREFIX = {"prefix": "Only keys with this prefix."}
PACE = {"pace": "Seconds to pause per second of work."}
RATE = {"rate": "Maximum bytes per second, such as `10MiB`."}
LOCAL_FAILOVER = {"drain": "How long clients get to leave, such as `30s`.", "return": "`yes` fails back.", **REASON}
REGION_FAILOVER = {
    "region*": "The region that clients leave.",
    "to": "The region that takes them; default: the one with the highest priority.",
    **REASON,
}
TRASH = {
    **BUCKET,
    **PREFIX,
    "exact": "`true` treats the prefix as a whole key.",
    "entry": "Only the entry of that key with this ID.",
    "bucket_id": "One of several buckets that have had the name.",
}
TRANSFER = {
    "remote*": "The remote.",
    "there*": "The remote's bucket.",
    "here*": "This cluster's bucket.",
    **PREFIX,
    **RATE,
    "versions": "`yes` imports all versions.",
}
UPGRADE = {
    "target*": "The release.",
    "method": "How nodes install it; default: as set in `dwd.toml`.",
    "soak": "How long to monitor the canary; default: `10m`.",
    "on_failure": "What to do if a node fails after the canary; default: `stop`.",
    "auto_finalize": "Finalize this long after the last node is upgraded.",
    "waive": "Checks that may fail, separated by commas.",
    "at_once": "Maximum number of nodes that are offline at once.",
    "leave": "Time for load balancers to drain a node; default: `5s`.",
}
ARGUMENTS: dict[str, dict[str, str]] = {
    "authority.drop": {"authority*": "The certificate authority to stop trusting."},
    "authority.rotate": {"operators_minutes": "How long operators get to renew their certificates."},
    "backup.lock": {**REPO, "backup*": "The backup, such as `b17`.", "after*": "What was done: `hold` or `release`."},
    "backup.prune": {**REPO, "forget": "Further backups to remove, such as `b3,b4`."},
    "backup.restore": {
        **REPO,
        "backup": "The backup, such as `b17`.",
        "at": "The point in time to restore.",
        "policy": "Use only backups of this policy.",
        "bucket": "The bucket to restore; default: all.",
        **PREFIX,
        "to_bucket": "Restore into this bucket.",
        "prefix_map": "`OLD=NEW` replaces a key prefix.",
        "versions": "`all`, `latest`, `conflicts` or `none`.",
        "overwrite": "`true` overwrites existing objects.",
        "instant": "`true` serves reads from the backup during the restore.",
        "sample": "For a drill: restore only this part of the backup, such as `50GiB` or `1%`.",
        "seed": "Determines the keys of the sample.",
        "accounts": "`true` also restores users, keys, tokens and cluster settings.",
        "connect": "`true` also restores remotes, lifecycle rules, notifications and access logging.",
        "first": "The buckets to restore before the others, separated by commas.",
        "bandwidth": "The most bytes per second of all nodes together, such as `50MiB`.",
        "only": "The ID of a list from `ExtendVersionList`. Only its versions are restored.",
        "damaged": "`true` restores only the versions that the cluster cannot read or repair.",
        "pages": "With `damaged`: `true` reads every fragment, to find corrupt data too.",
        "fresh": "`true` ignores an unfinished restore.",
        "drill": "`true` omits access keys, access rules and compliance frameworks.",
    },
    "backup.run": {
        "policy*": "The backup policy.",
        "full": "`true` reads every version again.",
        "automatic": "The cluster sets `true` for backups that it starts itself.",
    },
    "backup.take_over": {
        "repo": "The repository that this cluster was restored from.",
        "discard": "`true`, instead of `repo`, removes the paused configuration.",
    },
    "backup.verify": {**REPO, "depth": "`catalogue` or `content`.", "timeout": "Default: `12h`, or `30d` for content."},
    "bucket.copy": {"from*": "The source, as `BUCKET/PREFIX`.", "to*": "The destination, in the same form.", **RATE},
    "bucket.undo": {
        **BUCKET,
        "since*": "The time from which on changes are undone, such as `2h`.",
        **PREFIX,
        "access_key": "Only what this access key, API token or job did.",
        "user": "Only what this user did.",
        "unattributed": "`true` also undoes objects' changes whose writer is unknown.",
        "keep_settings": "`true` leaves the bucket's settings alone.",
        "repo": "The repository; default: those of the bucket's backup policies.",
        "no_backup": "`true` uses only versions and the trash.",
        "check": "`true` changes nothing, and fails unless everything is back.",
        "overwrite": "`true` replaces and deletes objects for good, in a bucket without versioning or a trash.",
        **PACE,
    },
    "bucket.empty": {**BUCKET, **PACE},
    "bucket.import": {
        **TRANSFER,
        "replace": "Which differing local objects to replace: `older` or `all`.",
        "delete": "With `versions`, `yes` deletes imported versions that the source no longer has.",
        "in_use": "With `versions`, `yes` never replaces or hides what clients wrote here.",
        "best_effort": "`yes` lets the job succeed although the copy is incomplete.",
    },
    "bucket.leave": {
        "bucket*": "A bucket that is no longer replicated to this region.",
        "keep": "`yes` only compares the copies, and leaves them to a later job.",
    },
    "bucket.mirror": {
        **TRANSFER,
        "every*": "How often to compare both sides, such as `10m`. An outward mirror follows changes in between.",
        "outward": "`yes` copies from this cluster to the remote.",
        "delete": "`yes` also mirrors deletions.",
        "empties": "With `delete`, `yes` lets the first check empty the target if the source is empty.",
        "no_tags": "`yes` leaves out tags, for a target that keeps none.",
        "no_encryption": "`yes` copies encrypted objects even to a target that cannot encrypt them.",
    },
    "bucket.profile": {
        **BUCKET,
        "profile": "The redundancy profile, such as `rs-6-3` or `auto`.",
        "tier": "The tier that `auto` chooses by.",
        "criticality": "The criticality that `auto` chooses by.",
        "fallback": "`yes` allows a weaker profile instead of rejecting writes, and `no` forbids it.",
        "convert": "`yes` or `no`: whether to convert existing objects.",
    },
    "class.dispose": {
        **BUCKET,
        "reason*": "The reason, for the certificate and the audit log.",
        "class": "Only objects that have this as their strictest class.",
        **PREFIX,
    },
    "cluster.verify": {"pages": "`yes` reads every fragment, instead of checking that it exists."},
    "device.add": {"node*": "The node's name or ID.", "path*": "The directory on that node."},
    "device.replace": {**DEVICE, "path": "The directory on the new disk. Default: that of the device."},
    "node.restart": {"nodes": "Names or IDs, separated by commas. Default: the nodes with a pending restart."},
    **dict.fromkeys(("device.drain", "device.retire", "device.undrain"), DEVICE),
    "drill.run": {
        "scenario*": "A scenario from `dwctl drill list`.",
        "repo": "The repository, for scenarios that restore.",
        "policy": "The backup policy, for scenarios that restore.",
        "at": "For `point-in-time`: the time to restore.",
        "node": "For `node-loss`: a real node to drain. For `array-rebuild`: the node to sample.",
        "region": "For `region-failover`: a real region whose clients move.",
        "rto": "Maximum recovery time, such as `15m`.",
        "rpo": "Maximum window of lost writes.",
        "sample": "Restore only this part of the backup, such as `50GiB` or `1%`.",
        "seed": "Repeats the sample of an earlier drill.",
        "timeout": "Abort the drill after this time.",
    },
    "failover.leader": {
        "group": "The group's number, or `control`.",
        "node": "Instead of `group`: every group that this node leads.",
        "to": "With `group`: the new leader.",
        **REASON,
    },
    "failover.node": {**NODE, **LOCAL_FAILOVER},
    "failover.zone": {"zone*": "The zone.", **LOCAL_FAILOVER},
    "keyring.rotate": {},
    **dict.fromkeys(("node.drain", "node.remove", "node.undrain"), NODE),
    "node.replace": {**NODE, "successor*": "The replacement node."},
    "object.delete": {**BUCKET, "prefix*": PREFIX["prefix"], "versions": "`current` or `all`.", **PACE},
    **dict.fromkeys(("region.drain", "region.failover", "region.fence"), REGION_FAILOVER),
    "region.failback": {"region*": "The region that clients return to.", **REASON},
    "region.remove": {"region*": "The region."},
    "region.seed": {"serve": "`now` serves clients before seeding is complete."},
    "runbook.run": {"runbook*": "The name of a built-in runbook. Other arguments are its parameters."},
    "scrub": {"device": "Only this device.", "node": "Only this node's devices.", "speed": "`paced` or `full`."},
    "shard.merge": SHARD,
    "shard.move": {**SHARD, "from*": "The node that gives up its replica.", "to": "The node that gets it."},
    "shard.split": {
        **SHARD,
        "at": "The first key of the upper half: bucket, NUL and key, in hex.",
    },
    "trash.erase": {},
    "trash.purge": TRASH,
    "trash.restore": {
        **TRASH,
        "since": "Only what was removed from this time on.",
        "replace": "`true` also restores keys that have an object.",
    },
    "upgrade.finalize": {"rows_per_second": "The rate limit for migrations."},
    "upgrade.regions": {
        **UPGRADE,
        "regions": "The regions in order, separated by commas; default: all.",
        "hold": "How long to monitor each traffic weight; default: `5m`.",
        "approve": "Traffic weights that require approval, or `none`; default: `5,50`.",
    },
    "upgrade.roll": {**UPGRADE, "canary": "The node to upgrade first."},
    "upgrade.rollback": {},
}


def reference() -> str:
    kinds = {job.name for feature in REGISTERED.values() for job in feature.jobs}
    if differing := sorted(kinds ^ ARGUMENTS.keys()):
        raise SystemExit(f"add or remove these kinds of job in tools/jobs.py: {', '.join(differing)}")
    lines = [HEAD]
    for kind, arguments in sorted(ARGUMENTS.items()):
        lines += ["", f"## {kind}", "", "| Argument | Meaning |\n| --- | --- |" if arguments else "No arguments."]
        lines += (f"| `{name.rstrip('*')}`{' *' * name.endswith('*')} | {text} |" for name, text in arguments.items())
    return "\n".join(lines) + "\n"
