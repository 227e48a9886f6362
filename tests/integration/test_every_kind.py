"""Every kind of configuration goes from a file into a cluster, and from its export into an empty cluster."""

import asyncio
import re
from collections.abc import Callable
from pathlib import Path
from string import Template
from typing import Any
from urllib.parse import urlsplit

import pytest
import yaml
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.algorithms import ECAlgorithm

from dwd.api.admin.kinds.declaration import list_kinds
from dwd.blocks.placement.settings import CLASS_PLACES
from dwd.features.backup.repository.identities import Identity, new_identity
from dwd.features.drills.canaries import BUCKET
from dwd.runtime import lazy
from tests.support.daemons.harness import Cluster, Ran
from tests.support.fakes.iam import oidc_provider

EXAMPLE = Path(__file__).with_name("every_kind.yaml")
SECRET = "0123456789abcdef" * 2
UPDATES = """
remotes: {archive: {region: eu-west-2}}
named_keys: {retired: {enabled: true}}
providers: {corp: {audiences: [dwd, other]}}
sign_on: {corp: {scopes: [groups]}}
groups: {staff: {policies: [readonly]}}
roles: {etl: {policies: [photos], claims: ["sub=job:*"], seconds_max: 1h}, paused: {enabled: true}}
users: {ann: {groups: [], roles: [paused], no_new_buckets: false, quota: {bytes: 1GiB}}}
keys: {ANNKEY: {enabled: false}}
alert_channels: {pager: {secret: {from_env: ROTATED}}}
escalations: {nights: {remind_seconds: 2h}}
alert_rules: {NodeDown: {severity: null}}
slos: {fast: {target: 0.9}}
backup_repositories: {main: {upkeep: {prune: {schedule: "0 5 29 2 *"}}}}
backup_policies: {photos: {schedule: "", window_seconds: 0, keep_daily: 0}}
drills: {full-restore: {zone: Asia/Tokyo}}
canaries: {default: {every_seconds: 30m}}
siem_sinks: {splunk: {index: audit}}
runbooks: {greet: {source: "{name: greet, steps: [{notify: goodbye}]}"}}
"""
MISTAKES = {
    "did you mean heal.pace": "settings: {heal.pase: 1}",
    "dwctl compliance enable": "bucket_settings: {compliance.hipaa@bucket/photos: true}",
    "the secret key is missing": "remotes: {archive: {endpoint: 'http://127.0.0.1:1', access_key: ARCHIVE}}",
    "a relative time": "drills: {point-in-time: {schedule: daily, arguments: {at: 1h ago}}}",
    "at most 64 channels": "alert_channels:"
    + "".join(
        f"\n  c{number}: {{kind: slack, secret_url: {{from_env: URL}}, networks: [127.0.0.1]}}" for number in range(63)
    ),
    "1 to 100 steps": "runbooks: {empty: {source: 'name: empty'}}",
    "the port is missing": "siem_sinks: {splunk: {kind: splunk, endpoint: 'https://127.0.0.1'}}",
    "did you mean readonly": "groups: {bad: {policies: [READONLY]}}",
    "is built in": "policies: {readonly: {document: {}}}",
    "expires cannot be changed": "keys: {ANNKEY: {user: ann, expires: 2099-01-01}}",
    "admin cannot be changed": "users: {valid: {}, ann: {admin: true}}",
    "step delays must increase": "escalations: {bad: {steps: [{channels: [chat]}, {channels: [chat]}]}}",
    "bound_seconds": "slos: {bad: {indicator: latency, target: 0.9}}",
    "not a valid schedule": "backup_policies: {bad: {repo: main, schedule: often}}",
}


def apply(cluster: Cluster, document: dict[str, Any], *options: str) -> Ran:
    (file := cluster.root / "cluster.yaml").write_text(yaml.safe_dump(document))
    return cluster.dwctl("apply", "-f", str(file), "--yes", *options)


def export(cluster: Cluster) -> Any:
    text = cluster.dwctl("export", json_out=False).good().out
    assert SECRET not in text
    return yaml.safe_load(text)


def test_example_has_every_section() -> None:
    elsewhere = {"mirrors"}  # they need an S3 server, which test_mirror_clouds.py has
    assert yaml.safe_load(EXAMPLE.read_text()).keys() | elsewhere == {
        kind.name for kind in list_kinds() if kind.handler
    }


@pytest.mark.slow
async def test_export_of_every_kind_rebuilds_an_equal_cluster(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    identity = new_identity()
    source, target = [await asyncio.to_thread(make_cluster, 1, name=name) for name in ("source", "target")]
    async with oidc_provider() as provider:
        values = {"SERVER": provider.issuer, "REPOSITORY": tmp_path / "backups", "RECIPIENT": identity.recipient}
        values["PORT"] = urlsplit(provider.issuer).port
        document = yaml.safe_load(Template(EXAMPLE.read_text()).substitute(values))
        for cluster in (source, target):
            cluster.env |= {"SECRET": SECRET, "ROTATED": SECRET[::-1], "URL": f"{provider.issuer}/{SECRET}"}
        exported = await asyncio.to_thread(check_creation, source, document)
        await asyncio.to_thread(check_omitted_fields, source, exported)
        await asyncio.to_thread(check_copy, target, exported, identity)
        await asyncio.to_thread(check_mistakes, target)
        await asyncio.to_thread(check_updates, target, document)
        await asyncio.to_thread(check_stored_runbook, target)
        await asyncio.to_thread(check_pruning, target, list(document))
        await asyncio.to_thread(check_scopes_and_remote_tier, target, source)
        await asyncio.to_thread(check_attachment, target, identity)
        await asyncio.to_thread(check_own_bucket, source)
        await asyncio.to_thread(check_lost_repository, source, tmp_path / "backups")
        await asyncio.to_thread(check_fixed_keys, target, provider.issuer)


def check_creation(cluster: Cluster, document: dict[str, Any]) -> Any:
    apply(cluster, document).good()
    assert apply(cluster, document).good().json["changes"] == []
    exported = export(cluster)
    for section, entries in document.items():
        for name, entry in entries.items():
            stored = exported[section][name]
            if isinstance(entry, str):
                assert stored == entry
            else:
                assert all(stored[key] if "secret" in key else stored[key] == entry[key] for key in entry), stored
    assert apply(cluster, exported, "--prune").good().json["changes"] == []
    return exported


def check_omitted_fields(cluster: Cluster, exported: dict[str, Any]) -> None:
    """Entries that state only what they must change nothing."""
    bare: dict[str, Any] = {}
    for kind in list_kinds():
        if kind.handler and (fields := getattr(lazy.load_now(kind.handler).model, "model_fields", None)):
            bare[kind.name] = {
                name: {key: value for key, value in entry.items() if fields[key].is_required() or key == "admin"}
                for name, entry in exported[kind.name].items()
            }
    assert apply(cluster, bare).good().json["changes"] == []


def check_copy(cluster: Cluster, exported: dict[str, Any], identity: Identity) -> None:
    for variable in re.findall(r"from_env: (\w+)", yaml.safe_dump(exported)):
        cluster.env[variable] = cluster.env["URL"] if variable.endswith("_URL") else SECRET
    refused = apply(cluster, exported)
    assert "the location is not empty" in refused.out + refused.err
    (file := cluster.root / "identity").write_text(identity.text())
    main = exported["backup_repositories"]["main"] | {"identity": {"from_file": str(file)}, "take_over": True}
    document = exported | {"backup_repositories": {"main": main}}
    apply(cluster, document, "--prune", "--force").good()
    assert export(cluster) == exported
    assert apply(cluster, document, "--prune").good().json["changes"] == []


def check_mistakes(cluster: Cluster) -> None:
    before = export(cluster)
    refused = apply(cluster, yaml.safe_load("\n".join(MISTAKES.values())))
    assert refused.code
    assert [text for text in MISTAKES if text not in refused.out + refused.err] == []
    assert export(cluster) == before


def check_updates(cluster: Cluster, document: dict[str, Any]) -> None:
    updates = {
        (section, name): fields
        for section, entries in yaml.safe_load(UPDATES).items()
        for name, fields in entries.items()
    }
    for (section, name), fields in updates.items():
        document[section][name] |= fields
    document["backup_repositories"]["main"]["recipients"] = [new_identity().recipient]
    changes = apply(cluster, document).good().json["changes"]
    assert {(change["section"], change["name"]) for change in changes} == updates.keys()
    del document["keys"]["ANNKEY"]["enabled"], document["users"]["bob"]["enabled"]  # both stay disabled
    assert apply(cluster, document).good().json["changes"] == []


def check_pruning(cluster: Cluster, sections: list[str]) -> None:
    apply(cluster, {section: {} for section in sections}, "--prune", "--force").good()
    left = export(cluster)
    assert set(filter(left.get, sections)) == {"users", "named_keys"}
    assert list(left["users"].values()) == [{"admin": True}]


def check_scopes_and_remote_tier(cluster: Cluster, server: Cluster) -> None:
    s3 = server.document["s3"]
    cluster.env["TIER"] = s3["secret_key"]
    remote = {
        "endpoint": f"http://{server.node('n1')['s3']}",
        "access_key": s3["access_key"],
        "secret_key": {"from_env": "TIER"},
    }
    settings = {"heal.pace@node/n1": "2MiB", CLASS_PLACES["GLACIER"].name: "remote:cold/photos"}
    document = {"remotes": {"cold": remote}, "settings": settings}
    wrong_key = {"remotes": {"cold": remote | {"secret_key": {"from_env": "SECRET"}}}}
    check_refused(cluster, document | wrong_key, "remote cold:")
    assert len(apply(cluster, document).good().json["changes"]) == 3
    assert apply(cluster, document, "--prune").good().json["changes"] == []
    check_refused(cluster, {"remotes": {}, "settings": {}}, "stores its blocks", "--prune", "--force")


def check_refused(cluster: Cluster, document: dict[str, Any], reason: str, *options: str) -> None:
    refused = apply(cluster, document, "--dry-run", *options)
    assert refused.code
    assert reason in refused.out + refused.err


def check_stored_runbook(cluster: Cluster) -> None:
    assert cluster.dwctl("runbook", "list").good().json["runbooks"][-1]["name"] == "greet"
    assert "goodbye" in cluster.dwctl("runbook", "lint", "greet").good().json["source"]
    assert "goodbye" in cluster.dwctl("runbook", "run", "greet", "--yes").good().out


def check_attachment(cluster: Cluster, identity: Identity) -> None:
    created = {"location": "cold:photos/backups", "recipients": [identity.recipient]}
    apply(cluster, {"backup_repositories": {"far": created}}).good()
    apply(cluster, {"backup_repositories": {}}, "--prune", "--force").good()
    remote = export(cluster)["remotes"]["cold"] | {"secret_key": {"from_env": "TIER"}}

    def attach(**fields: object) -> dict[str, Any]:
        entry = {"location": "new:photos/backups", "identity": {"from_file": "identity"}, **fields}
        return {"remotes": {"new": remote}, "backup_repositories": {"far": entry}}

    check_refused(cluster, attach(read_only=True) | {"backup_policies": {"all": {"repo": "far"}}}, "is read-only")
    check_refused(cluster, attach(take_over=True, lock_days=3), "lock_days cannot be changed")
    document = attach(take_over=True, recipients=[identity.recipient, new_identity().recipient])
    apply(cluster, document).good()
    assert apply(cluster, document).good().json["changes"] == []


def check_own_bucket(cluster: Cluster) -> None:
    document = {
        "backup_policies": {"own": {"repo": "main", "bucket": BUCKET}},
        "slos": {"own": {"indicator": "availability", "target": 0.9, "bucket": BUCKET}},
        "bucket_settings": {f"objects.minio_compatible@bucket/{BUCKET}": True},
    }
    assert len(apply(cluster, document).good().json["changes"]) == 3


def check_lost_repository(cluster: Cluster, directory: Path) -> None:
    directory.rename(directory.with_name("unmounted"))
    entry = {"location": str(directory)}
    assert apply(cluster, {"backup_repositories": {"main": entry}}).good().json["changes"] == []
    changed = {**entry, "recipients": [new_identity().recipient]}
    check_refused(cluster, {"backup_repositories": {"main": changed}}, "location")


def check_fixed_keys(cluster: Cluster, issuer: str) -> None:
    key = ECAlgorithm.to_jwk(ec.generate_private_key(ec.SECP256R1()).public_key())
    provider = {"issuer": issuer, "audiences": ["dwd"], "key_set": f'{{"keys": [{key}]}}'}
    sign_on = {"client_id": "dwd", "rules": ["admin:sub=ann"]}
    check_refused(cluster, {"providers": {"fixed": provider}, "sign_on": {"fixed": sign_on}}, "has fixed keys")
