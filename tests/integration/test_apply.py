"""dwctl export, diff, apply and bucket set on a real node."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import jsonschema
import pytest

from dwd.base.cluster_file.yaml_text import parse_documents
from tests.support.daemons.clients import client_at
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import Cluster, until

pytestmark = pytest.mark.slow
SCHEMA = Path(__file__).parents[2] / "docs" / "schemas" / "cluster.json"
SECRET = "correct-horse-battery-staple"
FILE = """
users: {app: {}, bob: {}}
keys:
  APPKEY0001: {user: app, secret: {from_env: APP_SECRET}}
named_keys: {ledger: {}}
remotes:
  hooks: {endpoint: "http://127.0.0.1:9", access_key: hook, secret_key: {from_env: APP_SECRET}}
buckets:
  site:
    owner: app
    compression: zstd
    criticality: low
    versioning: suspended
    ownership: ObjectWriter
    block_public_access: [ignore_public_acls]
    acl:
      - {grantee: bob, permission: READ}
      - {grantee: "http://acs.amazonaws.com/groups/global/AllUsers", permission: READ}
    policy:
      Version: 2012-10-17
      Statement: [{Effect: Allow, Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::site/*"}]
    lifecycle:
      TransitionDefaultMinimumObjectSize: all_storage_classes_128K
      Rules:
        - {Status: Enabled, Filter: {And: {Prefix: a&b, Tags: [{Key: k, Value: v}]}}, Expiration: {Days: 7}}
        - {Status: Disabled, Filter: {Tag: {Key: k, Value: ""}}, Expiration: {Date: "2040-01-01T00:00:00Z"}}
        - {Status: Enabled, Filter: {}, Transitions: [{Days: 0, StorageClass: STANDARD_IA}]}
    cors: {CORSRules: [{AllowedOrigins: ["*"], AllowedMethods: [GET]}]}
    website:
      IndexDocument: {Suffix: index.html}
      RoutingRules: [{Condition: {HttpErrorCodeReturnedEquals: 404}, Redirect: {ReplaceKeyPrefixWith: ""}}]
    tags: {year: 2024, country: no}
    logging: {bucket: vault, prefix: logs/}
    notifications: [{id: new, remote: hooks, events: ["s3:ObjectCreated:*"]}]
    notification_paths: {from_env: HOOK_PATHS}
    quota: {bytes: 5GiB}
    rules: {max_size: 1MiB, json_schema: {type: object}}
  vault:
    named_key: ledger
    encryption_options: {bucket_key: true}
    object_lock: {mode: governance, years: 1}
"""
BAD = """users: {new: {}}
bucket: {}
buckets:
  aaa: {versoning: enabled}
  bbb: {versioning: enable}
  ccc: {owner: neww}
  ddd: {profile: rs-9-9}
  eee: {policy: {Statement: {Effect: Allow, Principal: "*", Action: "s3:*", Resource: "arn:aws:s3:::eee"}}}
keys: {APPKEY0001: {user: new, secret: correct-horse-battery-staple}}
"""


def run_file(cluster: Cluster, text: str, *words: str) -> Any:
    (cluster.root / "c.yaml").write_text(text)
    ran = cluster.dwctl(*words, "-f", str(cluster.root / "c.yaml"))
    assert SECRET not in ran.out + ran.err
    return ran


def test_export_recreates_every_bucket_setting(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(1)
    cluster.env |= {"APP_SECRET": SECRET, "HOOK_PATHS": f"new=/{SECRET}"}
    assert run_file(cluster, FILE, "diff").code == 1
    assert run_file(cluster, FILE, "apply").good().json["applied"]
    assert run_file(cluster, FILE, "apply").good().json["changes"] == []
    exported = cluster.dwctl("export", json_out=False).good().out
    document = next(parse_documents(exported, "export"))[0]
    jsonschema.validate(document, json.loads(SCHEMA.read_text()))
    run_file(cluster, exported, "diff", "--prune").good()

    bare = "buckets: {site: {criticality: high, ownership: BucketOwnerEnforced, block_public_access: true}, vault: {}}"
    run_file(cluster, "buckets: {site: {}}", "diff").good()
    run_file(cluster, bare, "apply", "--prune", "--yes").good()
    run_file(cluster, bare, "diff", "--prune").good()
    for flag in ("--yes", "--force"):
        assert run_file(cluster, "buckets: {}", "apply", "--prune", flag).code == 4
    run_file(cluster, "buckets: {}", "apply", "--prune", "--yes", "--force").good()

    renamed = exported.replace("  site:", "  other:")
    assert "the secret is missing" in run_file(cluster, renamed, "apply").err
    run_file(cluster, exported, "apply").good()
    assert cluster.dwctl("export", json_out=False).out == exported
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
    assert s3.get_bucket_cors(Bucket="site")["CORSRules"] == [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}]
    audit = cluster.dwctl("audit", "query", "--limit", "500").good().out
    assert ":DeleteBucket" in audit
    assert SECRET not in exported + audit + cluster.log("n1")


def test_mistakes_change_nothing(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    cluster = make_cluster(1)
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
    s3.create_bucket(Bucket="data")
    (tmp_path / "rules").write_text("Rules: [{Status: Enabled, Filter: {}, Expiration: {Days: 9}}]")
    cluster.dwctl("bucket", "set", "data", "--lock", "governance:1d", "--lifecycle", str(tmp_path / "rules")).good()
    assert s3.get_bucket_lifecycle_configuration(Bucket="data")["Rules"][0]["Expiration"] == {"Days": 9}
    s3.put_object(Bucket="data", Key="old", Body=b"")
    s3.delete_object(Bucket="data", Key="old")
    before = cluster.dwctl("export").json
    assert before["buckets"]["data"]["object_lock"] == {"mode": "governance", "days": 1}

    assert cluster.dwctl("bucket", "set", "data", "--lock", "on", "--policy", str(tmp_path / "rules")).code == 2
    refused = run_file(cluster, BAD, "apply")
    assert refused.code == 2
    for expected in ("buckets?", "versioning?", "enabled?", "new?", *(f"c.yaml:{n}:" for n in (2, 4, 5, 6, 7, 8, 9))):
        assert expected in refused.err
    assert "holds data" in run_file(cluster, "buckets: {other: {}}", "apply", "--prune", "--yes", "--force").err
    run_file(cluster, "buckets: {other: {}}", "apply", "--dry-run").good()

    cluster.dwctl("operator", "add", "olga", "--role", "operator", "--out", str(tmp_path / "olga")).good()
    as_operator = ("--context", str(tmp_path / "olga" / "cluster.json"))
    assert run_file(cluster, "buckets: {other: {block_public_access: false}}", "apply", *as_operator).code == 7
    key = cluster.document["s3"]["access_key"]
    cluster.env[before["keys"][key]["secret"]["from_env"]] = SECRET
    assert run_file(cluster, json.dumps(before), "diff", *as_operator).json["changes"] == [], "it confirms guesses"
    assert cluster.dwctl("export").json == before


def test_second_apply_finishes_when_the_node_was_killed(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(1)
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
    text = json.dumps({"buckets": {f"team-{n}": {"object_lock": {}, "tags": {"team": n}} for n in range(60)}})
    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(run_file, cluster, text, "apply")
        until("the first bucket exists", lambda: bool(s3.list_buckets()["Buckets"]))
        os.kill(cluster.node("n1")["pid"], signal.SIGKILL)
    assert first.result().code == 6
    cluster.act("start", "n1")
    assert run_file(cluster, text, "apply").good().json["changes"]
    assert run_file(cluster, text, "diff").good().json["unchanged"] == 60


def test_export_with_a_blocked_public_policy_applies(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    cluster = make_cluster(1)
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
    s3.create_bucket(Bucket="site")
    block = s3.get_public_access_block(Bucket="site")["PublicAccessBlockConfiguration"]
    policy = 'Statement: [{Effect: Allow, Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::site/*"}]'
    assert "is blocked" in run_file(cluster, f"buckets:\n  site:\n    policy: {{{policy}}}", "apply").err
    (tmp_path / "policy").write_text(policy)
    (tmp_path / "cors").write_text('CORSRules: [{AllowedOrigins: ["*"], AllowedMethods: [GET]}]')
    options = ("--policy", str(tmp_path / "policy"), "--cors", str(tmp_path / "cors"), "--allow-public")
    cluster.dwctl("bucket", "set", "site", *options).good()
    s3.put_public_access_block(Bucket="site", PublicAccessBlockConfiguration=block)
    exported = cluster.dwctl("export", "buckets", json_out=False).good().out
    assert "AllowedOrigins" in exported
    s3.delete_bucket(Bucket="site")
    command = [sys.executable, "-m", "dwctl.main", "apply", "-f", "-", "--context", str(cluster.root / "cluster.json")]
    assert "stays private" in subprocess.check_output(command, input=exported, text=True, env=os.environ | cluster.env)
    assert cluster.dwctl("export", "buckets", json_out=False).out == exported
    cluster.env["HOOK_PATHS"] = f"mistyped=/{SECRET}"
    assert (
        "no notification"
        in run_file(cluster, "buckets: {site: {notification_paths: {from_env: HOOK_PATHS}}}", "diff").out
    )


def test_replication_settings_converge_in_both_regions(tmp_path: Path) -> None:
    entries = [
        {"replication": {"regions": ["eu"], "read_through": True}, "quota_all_regions": {"bytes": "1GiB"}},
        {"replication": {"regions": ["us", "eu"], "rules": [{"region": "us", "prefix": "a/"}], "rpo_seconds": 600}},
        {"replication": {"conflict_keep_days": 3}, "tags": {}, "rules": {}, "encryption_options": {}},
    ]
    with federation(tmp_path) as world:
        for shift in range(2):
            text = json.dumps({"buckets": {f"team-{n}": entries[(n + shift) % 3] for n in range(3)}})
            run_file(world.clusters["eu"], text, "apply", "--prune", "--yes").good()
            assert run_file(world.clusters["eu"], text, "diff", "--prune").json["changes"] == []
        until("us matches the file", lambda: run_file(world.clusters["us"], text, "diff", "--prune").code == 0)
