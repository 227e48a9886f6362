"""Declares the built-in kinds of configuration and state, such as users and remotes. Features declare their own."""

import json

from dwd.api.admin.kinds.declaration import Kind, Replication, RollbackCheck, StoredState
from dwd.api.admin.settings.needed_versions import NEW_SETTINGS
from dwd.base import gates
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, TEMPORARY, LeftOut, Resumed, Saved
from dwd.meta.core.control.queries import ListJobs

_HARDWARE = LeftOut("It describes the nodes and devices of the lost cluster.")
_CONSENSUS = LeftOut("It belongs to the Raft log of the lost cluster.")
_SHARDS = LeftOut("A new cluster has its own shards.")
_REGIONS = LeftOut("A new cluster belongs to no federation.")
_MIRROR_TIMES = ("copied_until_ms", "resumed_ms", "resumed_until_ms")


async def _list_added_disks(state: StoredState) -> list[str]:
    """Returns the directories that the jobs in the history have added. Only its node knows how a disk is listed."""
    paths = set[str]()
    for kind in ("device.add", "device.replace"):
        answer = await state.meta.read(ListJobs(over=True, kind=kind), deadline=state.deadline())
        paths.update(json.loads(job.plan.details)["path"] for job in answer.jobs)
    return sorted(paths)


KINDS = (
    Kind(
        name="remotes",
        title="Remotes",
        tables={"remotes": Saved("remote", Resumed.ON_CONNECT)},
        handler="dwd.api.admin.kinds.remotes:RemoteHandler",
    ),
    Kind(
        name="settings",
        title="Cluster settings",
        tables={"settings": Saved("setting")},
        note="Values that fit only one cluster are not restored.",
        rollback_checks=(NEW_SETTINGS,),
        handler="dwd.api.admin.kinds.settings:SettingHandler",
        after=("remotes",),
    ),
    Kind(
        name="named_keys",
        title="Named keys",
        tables={"named_keys": Saved("named key")},
        records={"vault.login": DERIVED},
        note="Backups and other regions get neither key material nor Vault's credentials.",
        replication=Replication.ALL_REGIONS,
        handler="dwd.api.admin.kinds.named_keys:NamedKeyHandler",
    ),
    Kind(
        name="policies",
        title="IAM policies",
        tables={"iam": Saved("IAM entity")},
        replication=Replication.ALL_REGIONS,
        handler="dwd.api.admin.kinds.iam:PolicyHandler",
    ),
    Kind(
        name="providers",
        title="OIDC providers",
        stored_with="policies",
        replication=Replication.ALL_REGIONS,
        handler="dwd.api.admin.kinds.providers:ProviderHandler",
    ),
    Kind(
        name="sign_on",
        title="Single sign-on",
        records={
            "operator.sign_on": LeftOut(
                "Operators are not restored.",
                "enable single sign-on again: `dwctl oidc sign-on` or `dwctl ldap sign-on`",
            )
        },
        handler="dwd.api.admin.kinds.providers:SignOnHandler",
        after=("providers",),
    ),
    Kind(
        name="groups",
        title="Groups",
        stored_with="policies",
        replication=Replication.ALL_REGIONS,
        handler="dwd.api.admin.kinds.iam:GroupHandler",
        after=("policies",),
    ),
    Kind(
        name="roles",
        title="Roles",
        stored_with="policies",
        replication=Replication.ALL_REGIONS,
        handler="dwd.api.admin.kinds.iam:RoleHandler",
        after=("policies", "providers"),
    ),
    Kind(
        name="users",
        title="Users",
        tables={"users": Saved("user")},
        replication=Replication.ALL_REGIONS,
        handler="dwd.api.admin.kinds.users:UserHandler",
        after=("groups", "roles"),
    ),
    Kind(
        name="keys",
        title="Access keys",
        tables={"access_keys": Saved("access key")},
        records={"key.used": HISTORY},
        replication=Replication.ALL_REGIONS,
        handler="dwd.api.admin.kinds.users:KeyHandler",
        after=("users",),
    ),
    Kind(
        name="replicated_records",
        records={"replicated": Saved("replicated record", in_drills=False)},
        replication=Replication.ALL_REGIONS,
    ),
    Kind(
        name="deleted_keys",
        title="Digests of deleted access keys",
        records={"key.deleted": Saved("deleted key list")},
        replication=Replication.ALL_REGIONS,
    ),
    Kind(
        name="buckets",
        handler="dwd.features.apply.buckets.handler:BucketHandler",
        title="Buckets",
        tables={"buckets": Saved("bucket"), "bucket_documents": Saved("bucket configuration")},
        note="Notifications are not replicated. They, lifecycle rules and access logs are restored on connect.",
        replication=Replication.ALL_REGIONS,
        after=("users", "roles", "named_keys", "remotes", "settings"),
    ),
    Kind(
        name="bucket_settings",
        title="Cluster settings of one bucket",
        note="The audit level is replicated. A survival goal is restored if the cluster can meet it.",
        stored_with="settings",
        handler="dwd.api.admin.kinds.settings:BucketSettingHandler",
        after=("buckets", "canaries"),
    ),
    Kind(
        name="quotas",
        title="Quotas",
        tables={"quotas": Saved("quota")},
        note="Files hold them in users and buckets. A quota for all regions is replicated, and not restored.",
    ),
    Kind(
        name="deleted_buckets",
        records=dict.fromkeys(("trash.bucket", "trash.configuration"), LeftOut("Backups omit the trash.")),
    ),
    Kind(name="tokens", title="API tokens", tables={"api_tokens": Saved("API token")}),
    Kind(
        name="revoked_links",
        title="Revoked links",
        records={"share.revoked": Saved("revoked link")},
        replication=Replication.ALL_REGIONS,
    ),
    Kind(
        name="revoked_sessions",
        title="Revoked sessions",
        stored_with="replicated_records",
        replication=Replication.ALL_REGIONS,
    ),
    Kind(
        name="operators",
        title="Operators",
        tables={
            "operators": LeftOut(
                "Their certificates were signed by the CA of the lost cluster.",
                "issue new certificates to the other operators: `dwctl operator add`",
            )
        },
        records={
            "operator.scope": LeftOut(
                "Operators are not restored.", "assign scopes again to the operators that had them"
            )
        },
    ),
    Kind(
        name="federation",
        title="Federation",
        tables={
            "charter": LeftOut(
                _REGIONS.reason, "the lost cluster was a region of a federation: join or create a federation again"
            ),
            **dict.fromkeys(("outlook", "accounts", "account_sums", "bucket_identities"), _REGIONS),
        },
        records=dict.fromkeys(
            (
                "watermark-told",
                "watermark-heard",
                "region-behind",
                "strong-unused-votes",
                "unknown-copies",
                "left-copies",
                "region-removal",
                "region-inventory",
                "region-trials",
                "region-trial-budget",
                "region-waiver",
                "region-service",
                "region-listeners",
                "region-routes-out",
                "region-routes-in",
            ),
            _REGIONS,
        ),
        replication=Replication.ALL_REGIONS,
    ),
    Kind(
        name="jobs",
        title="Jobs",
        tables={
            "jobs": LeftOut(TEMPORARY.reason, "mirrors are paused: `dwctl bucket mirrors` shows how to start them")
        },
        records={"job.stalls": DERIVED, "mirror.findings": TEMPORARY},
    ),
    Kind(
        name="mirrors",
        title="Bucket mirrors",
        records={"mirror.target": Saved("mirror target", progress=(*_MIRROR_TIMES, "in_step_ms"))},
        note="A restore leaves them paused.",
        handler="dwd.api.admin.kinds.mirrors:MirrorHandler",
        after=("buckets", "remotes"),
    ),
    Kind(
        name="authorities",
        title="Certificate authority and keyring",
        tables={"authorities": LeftOut("A new cluster has its own certificate authority.")},
        records={"keyring.rotation": HISTORY},
    ),
    Kind(
        name="nodes",
        title="Nodes, devices and layouts",
        tables=dict.fromkeys(
            ("cluster", "nodes", "removed_nodes", "devices", "join_tokens", "layouts", "staged_layout"), _HARDWARE
        ),
        records=dict.fromkeys(("node.disk_shortage", "notifying.room"), DERIVED),
        rollback_checks=(
            RollbackCheck(
                version=gates.ADDED_DEVICES,
                when="a disk that dwctl added",
                find=_list_added_disks,
                message="release 1.5 uses the added disks {} only if each node's dwd.toml lists them as `[[device]]`",
                only_warns=True,
            ),
        ),
    ),
    Kind(
        name="events",
        title="Events and metrics",
        tables=dict.fromkeys(("events", "event_subjects", "setting_changes"), HISTORY),
        records={"failover.local": HISTORY},
    ),
    Kind(name="records", tables={"records": Saved("record")}),
    Kind(
        name="consensus",
        tables=dict.fromkeys(
            ("position", "sessions", "answered", "migrations", "state_hash", "checkpoints"), _CONSENSUS
        ),
    ),
    Kind(
        name="shards",
        tables=dict.fromkeys(("shard_map", "shard_ranges", "reshardings", "last_group"), _SHARDS),
        records=dict.fromkeys(("shard.decision", "shard.ledger", "shard.seasons"), _SHARDS),
    ),
)
