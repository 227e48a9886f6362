"""Bodies of requests as people would write them, by method."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

EXAMPLES: Mapping[str, Mapping[str, Any]] = {
    "AddOperator": {"name": "ann", "role": "auditor", "certificate_request": "LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS4uLg=="},
    "ApplyLayout": {"hash": "", "force": False},
    "ApplyObjectives": {"openslo": "", "dry_run": True},
    "ApplyRecovery": {"hash": "5f0c9a7d", "places": []},
    "ChangeMembers": {"verb": "ADD", "node": "n4", "role": "learner", "dry_run": True},
    "ChangeSettings": {"wishes": [{"name": "scrub.period", "value": "14"}], "reason": "the disks are busy"},
    "CheckUpgrade": {"arguments": {"target": "1.1.0", "waive": "backups"}},
    "CompactGroup": {"node": "n1"},
    "CreateBucket": {"name": "photos", "profile": "rs-4-2", "compression": 3},
    "CreateJoinToken": {"minutes": 60},
    "CreateNamedKey": {"name": "payroll"},
    "CreateToken": {"name": "camera", "role": "writer", "scopes": [{"bucket": "photos", "prefix": "in/"}], "days": 30},
    "CreateUser": {"name": "ann", "admin": False},
    "ExplainAccess": {"user": "ann", "action": "s3:GetObject", "bucket": "photos", "key": "a.txt"},
    "PlanJob": {"kind": "node.drain", "arguments": {"node": "n2"}},
    "PlanLayout": {"remove_nodes": ["n2"]},
    "PlanRecovery": {"places": []},
    "PlanSettings": {"wishes": [{"name": "blocks.tier", "value": "enterprise"}]},
    "RetryRepairs": {"block": ""},
    "SetAccessKey": {"enabled": False},
    "SetBucketAtRest": {"compression": 3, "encryption": "on"},
    "SetDefaults": {"compression": 3},
    "SetHealing": {"pace": "auto", "exposure_minutes": 30},
    "SetJob": {"action": "JOB_ACTION_PAUSE"},
    "SetMaintenance": {"nodes": ["n2"], "seconds": 1800},
    "SetLayoutAutomatic": {"automatic": True},
    "SetLifecycleDay": {"seconds": 0},
    "SetNamedKey": {"enabled": True},
    "SetNewBuckets": {"classic": True},
    "SetQuota": {"bytes": 500_000_000_000, "objects": 0},
    "SetRemote": {"endpoint": "https://s3.example.com", "source": "environment"},
    "SetScrubPeriod": {"days": 14},
    "SetStorageClass": {"profile": "rs-4-2"},
    "SetTier": {"tier": "smb"},
    "SetUser": {"enabled": False},
    "SetWorker": {"paused": True},
    "StartJob": {"kind": "node.drain", "arguments": {"node": "n2"}},
    "TestField": {"value": "cGhvdG9z"},
    "TransferLeadership": {"node": "n2"},
}
