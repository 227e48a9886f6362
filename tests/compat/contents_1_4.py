"""Stores and checks what release 1.4 added: LDAP settings, revoked secrets, and what the IAM API keeps of a user.

There is no revoked session, because sessions end within 12 hours and the kept data is older.
"""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import Any

import boto3

from tests.compat.regions import Region

LDAP_SERVER, LDAP_BASE, LDAP_PASSWORD = "ldap://127.0.0.1:1", "dc=corp,dc=test", "password of the lookup account"
KEY_REVOKED_ALONE, KEY_REVOKED_HERE, KEY_REVOKED_BY_PEER = REVOKED_KEYS = ("LEAKED0001", "LEAKED0002", "LEAKED0003")
"""They are revoked before the first region has a peer, in that region afterwards, and in the second region."""
KNOWN_REVOCATIONS = {
    "eu": REVOKED_KEYS,
    "us": (KEY_REVOKED_HERE, KEY_REVOKED_BY_PEER),
    "restored": (KEY_REVOKED_ALONE, KEY_REVOKED_HERE),
}
"""Release 1.4 did not send earlier revocations to a region that joined, and did not back up those of a peer."""
LEAKED_SECRET = "a-secret-that-has-leaked"
IAM_USER, IAM_PATH, IAM_TAGS = "Dana+ci", "/builds/", [{"Key": "team", "Value": "storage"}]
INLINE_POLICY = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::copies/*"}],
}


def store_ldap(region: Region) -> dict[str, Any]:
    """Connects a directory that never answers. Returns what the release shows of it."""
    with tempfile.TemporaryDirectory() as scratch:
        (password := Path(scratch) / "password").write_text(LDAP_PASSWORD)
        account = ("--bind-dn", f"cn=dwd,{LDAP_BASE}", "--password-file", str(password))
        region.dwctl("ldap", "set", "--server", LDAP_SERVER, *account, "--user-base", LDAP_BASE, "--no-verify").good()
    region.dwctl("ldap", "attach", f"cn=staff,{LDAP_BASE}", "--policy", "readonly", "--no-verify").good()
    region.dwctl("ldap", "sign-on", "--role", f"auditor:cn=staff,{LDAP_BASE}").good()
    return {"ldap": region.dwctl("ldap", "show").good().json}


def store_revoked_key(region: Region, key_id: str) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        (secret := Path(scratch) / "secret").write_text(LEAKED_SECRET)
        region.dwctl("key", "create", "ann", "--id", key_id, "--secret-file", str(secret)).good()
    region.dwctl("key", "delete", key_id, "--yes").good()


def store_iam_user(region: Region, key: dict[str, str]) -> None:
    region.dwctl("user", "set", "ann", "--iam-api").good()
    iam = _connect_iam(region, key)
    iam.create_user(UserName=IAM_USER, Path=IAM_PATH, Tags=IAM_TAGS)
    iam.put_user_policy(UserName=IAM_USER, PolicyName="read", PolicyDocument=json.dumps(INLINE_POLICY))


def require_all(region: Region, facts: dict[str, Any]) -> None:
    """Checks a region, or the cluster that is restored from the first region's backup."""
    _require_ldap(region, facts["ldap"]["settings"])
    require_revocations(region, KNOWN_REVOCATIONS[region.name])
    iam = _connect_iam(region, facts["key_of_ann"])
    user = iam.get_user(UserName=IAM_USER)["User"]
    assert (user["Path"], user["Tags"]) == (IAM_PATH, IAM_TAGS)
    assert iam.get_user_policy(UserName=IAM_USER, PolicyName="read")["PolicyDocument"] == INLINE_POLICY


def require_operator_roles(region: Region, facts: dict[str, Any]) -> None:
    """Only the first region has these rules, which are neither replicated nor restored."""
    assert region.dwctl("ldap", "show").good().json["rules"] == facts["ldap"]["rules"]


def _require_ldap(region: Region, settings: dict[str, Any]) -> None:
    """No command shows the password, but a plan says whether it would change."""
    shown = region.dwctl("ldap", "show").good().json["settings"]
    assert {name: shown[name] for name in settings} == settings
    entries = {"default": {name: value for name, value in settings.items() if value}}
    assert _plan(region, "ldap", entries, LDAP_PASSWORD)["changes"] == []
    assert _plan(region, "ldap", entries, "another password")["changes"] != []


def require_revocations(region: Region, key_ids: tuple[str, ...]) -> None:
    """A cluster file can bring the keys back only with another secret."""
    entries = {key_id: {"user": "ann"} for key_id in key_ids}
    assert _plan(region, "keys", entries, LEAKED_SECRET)["changes"] == []
    changes = _plan(region, "keys", entries, "a-secret-that-is-new")["changes"]
    assert {change["name"] for change in changes} == set(entries)


def _plan(region: Region, section: str, entries: dict[str, dict[str, Any]], secret: str) -> Any:
    """Returns the plan for a cluster file that gives each entry this secret."""
    with tempfile.TemporaryDirectory() as scratch:
        (secret_file := Path(scratch) / "secret").write_text(secret)
        complete = {name: entry | {"secret": {"from_file": str(secret_file)}} for name, entry in entries.items()}
        (file := Path(scratch) / "cluster.yaml").write_text(json.dumps({section: complete}))
        return region.dwctl("apply", "-f", str(file), "--dry-run").good().json


def _connect_iam(region: Region, key: dict[str, str]) -> Any:
    session = boto3.Session(key["access_key"], key["secret_key"], None, key["region"])
    return session.client("iam", endpoint_url=f"http://{region.s3}")
