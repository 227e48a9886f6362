"""Cluster files against two regions that change: diffs, mistaken prunes, and rotated or revoked secrets."""

import asyncio
import json
import re
from collections.abc import Iterator
from pathlib import Path
from string import Template
from typing import Any
from urllib.parse import urlsplit

import pytest
from botocore.exceptions import ClientError
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.algorithms import ECAlgorithm

from dwd.api.admin.kinds.declaration import list_kinds
from dwd.base.cluster_file.yaml_text import parse_documents
from dwd.features.backup.repository.identities import new_identity
from dwd.runtime import lazy
from tests.support.daemons.clients import client_at
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import Cluster, Ran, until
from tests.support.fakes.iam import oidc_provider

EXAMPLE, CHANGES = (Path(__file__).with_name(f"every_{name}.yaml").read_text() for name in ("kind", "change"))
SECRET = "0123456789abcdef" * 2
ADDITIONS = """
remotes: {spare: {endpoint: "$SERVER", source: environment}}
named_keys: {spare: {}}
providers: {spare: {issuer: "$SERVER/spare", audiences: [dwd], key_set: $FIRST_KEY_SET}}
buckets: {photos: {encryption: false}}
alert_channels:
  spare:
    kind: email
    endpoint: smtp://127.0.0.1:1
    networks: [127.0.0.0/8]
    severities: [none]
    email: {sender: a@example.org, recipients: [a@example.org]}
alert_rules: {FollowerLagging: {severity: info}}
backup_repositories: {spare: {location: "$REPOSITORY-spare", recipients: [$RECIPIENT]}}
siem_sinks: {spare: {kind: syslog, endpoint: "tls://127.0.0.1:1", networks: [127.0.0.0/8]}}
"""
FIXED = """
named_keys: {payroll: {vault: {endpoint: "https://127.0.0.1:1", key: transit/a}, vault_secret: {from_env: SECRET}}}
roles: {etl: {provider: spare}}
groups: {staff: {enabled: false}}
users: {ann: {admin: true}}
keys: {BOBKEY: {user: ann}}
backup_repositories: {main: {location: /elsewhere, lock_days: 1, read_only: true, remote_class: STANDARD_IA}}
"""
"""The fields that differ only after their entry was replaced, or that need a Vault server or a MinIO stand-in."""
OWNER = "buckets: {photos: {owner: bob, owner_grant: false}}"
"""It is only compared, because a new owner also changes the ACL."""
NOT_STORED = {"identity", "take_over", "trust_policy"}


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Federation]:
    with federation(tmp_path_factory.mktemp("drift")) as regions:
        yield regions


def load(text: str, **values: object) -> Any:
    return next(parse_documents(Template(text).safe_substitute(values), "test"))[0]


def merge(base: Any, changes: Any, levels: int = 3) -> Any:
    if not (levels and isinstance(base, dict)):
        return changes
    return base | {key: merge(base.get(key), value, levels - 1) for key, value in changes.items()}


def list_fields(document: Any) -> set[tuple[str, str, str]]:
    return {
        (section, name, key)
        for section, entries in document.items()
        for name, entry in entries.items()
        for key in (entry if isinstance(entry, dict) else ["value"])
    }


def run(cluster: Cluster, command: str, document: Any) -> Ran:
    (file := cluster.root / "files.json").write_text(json.dumps(document))
    ran = cluster.dwctl(*command.split(), "-f", str(file))
    assert SECRET not in ran.out + ran.err
    return ran


def list_differences(cluster: Cluster, document: Any) -> list[Any]:
    ran = run(cluster, "diff --prune", document)
    assert ran.code == 1, ran.err
    return ran.json["changes"] + ran.json["kept"]


def make_key_set() -> str:
    return json.dumps(f'{{"keys": [{ECAlgorithm.to_jwk(ec.generate_private_key(ec.SECP256R1()).public_key())}]}}')


def test_changes_cover_every_field_of_every_kind() -> None:
    models = {kind.name: lazy.load_now(kind.handler).model for kind in list_kinds() if kind.handler}
    del models["mirrors"]  # they need an S3 server, which test_mirror_clouds.py has
    fields = {(name, key) for name, model in models.items() for key in getattr(model, "model_fields", ["value"])}
    covered = {(section, key) for text in (CHANGES, FIXED, OWNER) for section, _, key in list_fields(load(text))}
    assert {key for _, key in fields - covered} == NOT_STORED


@pytest.mark.campaign
async def test_diff_shows_every_change_and_a_prune_is_applied_back(world: Federation, tmp_path: Path) -> None:
    cluster, identity = world.clusters["eu"], new_identity()
    (cluster.root / "identity").write_text(identity.text())
    async with oidc_provider() as provider:
        server = provider.issuer
        values = {"SERVER": server, "PORT": urlsplit(server).port, "REPOSITORY": tmp_path / "backups"}
        values |= {"RECIPIENT": identity.recipient, "KEY_SET": make_key_set(), "FIRST_KEY_SET": make_key_set()}
        values |= {name: new_identity().recipient for name in ("OTHER_RECIPIENT", "ESCROW")}
        values["AUTHORITY"] = json.dumps(next(cluster.root.rglob("authority.pem")).read_text())
        cluster.env |= {"SECRET": SECRET, "ROTATED": SECRET[::-1], "PATHS": f"new=/{SECRET}"}
        cluster.env |= {"URL": f"{server}/{SECRET}", "OTHER_URL": f"{server}/other"}
        document = merge(load(EXAMPLE, **values), load(ADDITIONS, **values))
        exported = await asyncio.to_thread(check_new_entries_and_prune, cluster, document)
        await asyncio.to_thread(check_changed_fields, cluster, document, exported, load(CHANGES, **values))


def check_new_entries_and_prune(cluster: Cluster, document: Any) -> Any:
    empty, entries = (
        cluster.dwctl("export").json,
        {(section, name) for section in document for name in document[section]},
    )
    run(cluster, "apply", document).good()
    exported = cluster.dwctl("export").json
    assert {(change["section"], change["name"]) for change in list_differences(cluster, empty)} == entries
    notes = " ".join(run(cluster, "apply", {"users": {}}).good().json["notes"])
    assert [entry for entry in entries if "/".join(entry) not in notes] == []

    run(cluster, "apply --prune --force --yes", empty).good()
    assert "take_over: true" in run(cluster, "apply", exported).err
    attachment = {name: {"identity": {"from_file": "identity"}, "take_over": True} for name in ("main", "spare")}
    run(cluster, "apply", merge(exported, {"backup_repositories": attachment})).good()
    assert cluster.dwctl("export").json == exported
    run(cluster, "diff", document).good()  # it compares the secrets, which the export lacks
    return exported


def check_changed_fields(cluster: Cluster, document: Any, exported: Any, changes: Any) -> None:
    fixed = load(FIXED)
    for section, name, key in list_fields(fixed):
        entry = exported[section][name] | {key: fixed[section][name][key]}
        assert f"{section}.{name}" in run(cluster, "diff", {section: {name: entry}}).err
    planned = run(cluster, "diff", merge({"buckets": exported["buckets"]}, load(OWNER)))
    assert [change["name"] for change in json.loads(planned.out)["changes"]] == ["photos"]
    run(cluster, "diff --prune", exported).good()
    assert run(cluster, "apply", merge(document, changes)).good().json["losses"] == ["the copies of photos in us"]
    run(cluster, "diff", merge(document, changes)).good()
    for section, name, _ in list_fields(document):
        for variable in re.findall(r'"from_env": "(\w+)"', json.dumps(exported[section][name])):
            cluster.env[variable] = cluster.env["URL"] if variable.endswith("_URL") else SECRET
    shown = {
        (change["section"], change["name"], key)
        for change in list_differences(cluster, exported)
        for key in (*change["before"], *change["after"])
    }
    assert list_fields(changes) - shown == set()


def await_secret(world: Federation, expected: str | None) -> None:
    def is_accepted(cluster: Cluster, secret: str) -> bool:
        s3 = cluster.document["s3"] | {"access_key": "APPKEY", "secret_key": secret}
        try:
            return bool(client_at(s3, s3["endpoint"]).list_buckets())
        except ClientError:
            return False

    world.dwctl("eu", "geo", "sync", "--wait").good()
    pairs = [(cluster, f"secret-{number}") for cluster in world.clusters.values() for number in (1, 2, 3)]
    until(f"only {expected} works", lambda: all(is_accepted(*pair) == (pair[1] == expected) for pair in pairs))


@pytest.mark.campaign
def test_rotated_or_deleted_secret_stays_revoked_in_both_regions(world: Federation) -> None:
    eu, us = world.clusters["eu"], world.clusters["us"]
    document = load("{users: {app: {}}, keys: {APPKEY: {user: app, secret: {from_env: APP, keep_stored: true}}}}")

    def apply(cluster: Cluster, secret: str) -> str:
        cluster.env["APP"] = secret
        ran = run(cluster, "apply", document)
        del cluster.env["APP"]
        return ran.good().out

    apply(eu, "secret-1")
    apply(eu, "secret-2")
    await_secret(world, "secret-2")
    assert "was revoked" in apply(us, "secret-1")
    assert "keys/APPKEY" in run(us, "apply", {"users": {}}).out, "an apply without changes is remembered too"

    eu.dwctl("key", "disable", "APPKEY").good()
    others = eu.dwctl("export", "keys").json
    del others["keys"]["APPKEY"]
    run(eu, "apply --prune --yes", others).good()
    await_secret(world, None)
    assert "stays disabled" in apply(us, "secret-2")
    us.dwctl("geo", "sync", "--wait").good()
    assert "stays disabled" in apply(eu, "secret-2")
    await_secret(world, None)

    eu.dwctl("user", "delete", "app", "--yes").good()
    assert "stays deleted" in apply(eu, "secret-2")
    assert "stays deleted" in run(eu, "apply", document).good().out
    assert run(eu, "diff", document).code == 1
    apply(eu, "secret-3")
    await_secret(world, "secret-3")
