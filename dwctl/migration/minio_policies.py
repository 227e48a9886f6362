"""Rewrites MinIO's policies so that they decide in dwd what they decide in MinIO.

MinIO departs from AWS in these ways, and dwd does not:

* the resource `BUCKET/*` also covers requests for the bucket itself;
* an action on an object also covers its versions, and ListBucket also allows listing them;
* the rights on a bucket's policy also decide on ACLs;
* a bucket policy is consulted only for requests that are not signed.

Invariant: nothing is left out that could refuse a request to dwd.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from fnmatch import fnmatchcase
from functools import partial
from typing import Any

from dwd.base.frozen import frozen

_ARN = "arn:aws:s3:::"
_WITH_VERSIONS = {
    "s3:GetObject": "s3:GetObjectVersion",
    "s3:DeleteObject": "s3:DeleteObjectVersion",
    "s3:ListBucket": "s3:ListBucketVersions",
    "s3:GetObjectTagging": "s3:GetObjectVersionTagging",
    "s3:PutObjectTagging": "s3:PutObjectVersionTagging",
    "s3:DeleteObjectTagging": "s3:DeleteObjectVersionTagging",
}
_REFUSED_WITH = {
    "s3:GetBucketPolicy": ("s3:GetBucketAcl", "s3:GetObjectAcl", "s3:GetObjectVersionAcl"),
    "s3:PutBucketPolicy": ("s3:PutBucketAcl", "s3:PutObjectAcl", "s3:PutObjectVersionAcl"),
}
_ONLY_IN_MINIO = frozenset(
    {
        "s3:ForceDeleteBucket",
        "s3:HeadBucket",
        "s3:ListenBucketNotification",
        "s3:ListenNotification",
        "s3:PutObjectFanOut",
        "s3:ResetBucketReplicationState",
    }
)
_OTHER_SERVICES = ("admin:", "kms:", "sts:")


@frozen
class Translation:
    """`document` is empty if no statement is left. `dropped` names what has no meaning in dwd."""

    document: str
    dropped: tuple[str, ...]
    denies: bool


def translate(policy: Any, *, of_bucket: bool = False) -> Translation:
    """Leaves what it does not understand as it is, for the cluster to refuse."""
    statements: list[Any] = _listed(policy.get("Statement")) if isinstance(policy, dict) else [None]
    if not all(isinstance(one, dict) and all(map(_is_text, _texts(one))) for one in statements):
        return Translation(document=json.dumps(policy), dropped=(), denies=True)
    kept, dropped = [], list[str]()
    for statement in statements:
        if of_bucket and not _is_for_everybody(statement):
            dropped.append("statements for named principals, which MinIO ignores")
        elif rewritten := _statement(statement, dropped):
            kept.append(rewritten)
    document = json.dumps({"Version": "2012-10-17", "Statement": kept}, separators=(",", ":")) if kept else ""
    denies = any(one.get("Effect") != "Allow" for one in kept)
    return Translation(document=document, dropped=tuple(dict.fromkeys(dropped)), denies=denies)


def narrowings(document: str) -> Iterator[str]:
    """Yields what a translated policy, which the cluster accepts, allows only in MinIO."""
    allowing = [one for one in json.loads(document)["Statement"] if one.get("Effect") == "Allow"]
    actions = [action for one in allowing for action in one.get("Action", ())]
    for action, need in (("s3:PutObject", "an upload with tags"), ("s3:GetObject", "a copy of a tagged object")):
        if _covers(actions, action) and not _covers(actions, f"{action}Tagging"):
            yield f"{need} also needs {action}Tagging"
    for resources in (one.get("Resource", ()) for one in allowing):
        for bucket in (one.removeprefix(_ARN).removesuffix("/*") for one in resources if one.endswith("/*")):
            if "/" not in bucket and _ARN + bucket not in resources:
                yield f"{bucket}/* covers only objects, not listing"


def means_the_same(one: str, other: str) -> bool:
    """Compares two documents without regard to the order of their lists."""
    return bool(_sorted(json.loads(one)) == _sorted(json.loads(other)))


def _statement(given: dict[str, Any], dropped: list[str]) -> dict[str, Any] | None:
    statement, allows = {name: value for name, value in given.items() if value}, given.get("Effect") == "Allow"
    for name in statement.keys() & {"Action", "NotAction"}:
        actions = _listed(statement[name])
        foreign = [one for one in actions if one in _ONLY_IN_MINIO or one.startswith(_OTHER_SERVICES)]
        dropped += sorted(foreign)
        own = [one for one in actions if one not in foreign]
        statement[name] = _with_versions(own, grants=allows and name == "Action", refuses=allows != (name == "Action"))
    if statement.get("Action") == []:
        return None
    if statement.get("NotAction") == []:
        statement["Action"] = ["s3:*", *statement.pop("NotAction")]
    for name in statement.keys() & {"Resource", "NotResource"}:
        statement[name] = _with_buckets(_listed(statement[name]), grants=allows == (name == "Resource"))
    return statement


def _with_versions(actions: list[str], *, grants: bool, refuses: bool) -> list[str]:
    """In MinIO, allowing DeleteObjectVersion alone allows nothing, and GetObjectVersion implies GetObject."""
    if "s3:GetObjectVersion" in actions and not _covers(actions, "s3:GetObject"):
        actions = [*actions, "s3:GetObject"]
    if grants and not _covers(actions, "s3:DeleteObject"):
        actions = [one for one in actions if one != "s3:DeleteObjectVersion"]
    covers = partial(_covers, actions)
    implied = [*_WITH_VERSIONS.items()]
    implied += [(action, more) for action, each in _REFUSED_WITH.items() for more in each if refuses]
    return sorted([*actions, *(more for action, more in implied if covers(action) and not covers(more))])


def _covers(patterns: list[str], action: str) -> bool:
    return any(fnmatchcase(action, pattern) for pattern in patterns)


def _with_buckets(resources: list[str], *, grants: bool) -> list[str]:
    """A name with a wildcard before its end would also match objects of other buckets, so it grants nothing more."""
    buckets = (one.removesuffix("/*") for one in resources if one.startswith(_ARN) and one.endswith("/*"))
    added = (one for one in buckets if "/" not in one and not (grants and {"*", "?"} & set(one.removesuffix("*"))))
    return sorted({*resources, *added})


def _is_for_everybody(statement: dict[str, Any]) -> bool:
    principal = statement.get("Principal")
    return "*" in _listed(principal.get("AWS") if isinstance(principal, dict) else principal)


def _texts(statement: dict[str, Any]) -> list[Any]:
    return [one for name in ("Action", "NotAction", "Resource", "NotResource") for one in _listed(statement.get(name))]


def _is_text(value: object) -> bool:
    return isinstance(value, str)


def _listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


def _sorted(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _sorted(one) for name, one in sorted(value.items())}
    return sorted(map(_sorted, value), key=json.dumps) if isinstance(value, list) else value
