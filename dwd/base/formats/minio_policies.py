"""Translates MinIO's policies so that they produce the same access decisions in dwd.

Other modules translate the actions and conditions. MinIO also differs from AWS and dwd in these ways:
* In a user's policy, a request for a bucket is matched as the resource `BUCKET/`.
* A resource without wildcards also matches with a final slash.
* A bucket policy is consulted only for requests that are not signed.

Invariant: if an exact translation is impossible, the result allows less. `describe_stricter_access` reports this.
Source: Statement.IsAllowed, BPStatement.IsAllowed and Resource.Match in minio/pkg.
"""

import json
from collections.abc import Iterable, Iterator
from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.formats.minio_actions import (
    ACTIONS,
    LISTEN,
    ON_BUCKETS,
    ON_OBJECT_ACLS,
    ON_OBJECTS,
    build_action_element,
    covers_listening,
    expand_actions,
    match_actions,
    translate_actions,
)
from dwd.base.formats.minio_conditions import OF_SIGNED_REQUESTS, translate_conditions
from dwd.base.frozen import frozen

Statement = dict[str, Any]
_ARN = "arn:aws:s3:::"
_LISTS = ("Action", "NotAction", "Resource", "NotResource")
_LISTINGS = frozenset({"s3:ListBucket", "s3:ListBucketVersions"})
_OF_CALLER = OF_SIGNED_REQUESTS | {"aws:principaltype", "s3:signatureage", "s3:x-amz-content-sha256", "jwt:", "ldap:"}
_ALSO_NEEDED = (
    ("s3:PutObject", "s3:PutObjectTagging", "an upload with tags"),
    ("s3:GetObject", "s3:GetObjectTagging", "a copy of a tagged object"),
    ("s3:GetObjectVersionAttributes", "s3:GetObjectVersion", "reading a version's attributes"),
)


@frozen
class Translation:
    """The result of translating a MinIO policy.

    `document` is the translated policy, or empty if no statement remains. `dropped` lists the unsupported parts.
    `denies` is true if the policy can deny a signed request. If `problem` is set, the document must not be used.
    """

    document: str
    dropped: tuple[str, ...]
    denies: bool
    problem: str = ""


def translate_minio_policy(policy: Any, *, of_bucket: bool = False) -> Translation:
    translated, dropped, statements = list[Statement](), list[str](), None
    try:
        statements = _read_statements(policy)
        for statement in statements:
            if of_bucket and not _has_wildcard_principal(statement):
                dropped.append("statements for named principals, which MinIO ignores")
                continue
            dropped += sorted(action for action in statement.get("Action", ()) if not expand_actions([action]))
            translated += _translate_statement(statement, of_bucket=of_bucket)
        denies = any(statement["Effect"] == "Deny" for statement in translated)
        if of_bucket:
            translated, denies = _confine_to_anonymous(translated)
    except InvalidArgument as error:
        denies = statements is None or any(statement["Effect"] == "Deny" for statement in statements)
        return Translation(document=json.dumps(policy), dropped=(), denies=denies, problem=error.message)
    document = (
        json.dumps({"Version": "2012-10-17", "Statement": translated}, separators=(",", ":")) if translated else ""
    )
    return Translation(document=document, dropped=tuple(dict.fromkeys(dropped)), denies=denies)


def translate_for_evaluation(given: Statement, *, of_bucket: bool) -> Iterator[Statement]:
    """Translates one statement of a policy that is stored as it was given. Raises InvalidArgument.

    The caller must apply a bucket's statements only to unsigned requests. Only a result whose Action is exactly
    [LISTEN] decides on listening.
    """
    (statement,) = _read_statements({"Statement": [given]})
    if of_bucket and not _has_wildcard_principal(statement):
        return
    yield from _translate_statement(statement, of_bucket=of_bucket, is_stored=False)
    if covers_listening(statement):  # its resources match like those of any other action on a bucket
        similar = statement | {"Action": ["s3:GetBucketNotification"], "NotAction": []}
        yield from (part | {"Action": [LISTEN]} for part in _translate_statement(similar, of_bucket=of_bucket))


def describe_differences(document: str, *, of_bucket: bool, as_minio: bool) -> list[str]:
    """Describes where a policy's author may expect another meaning. `as_minio` says which meaning the store applies."""
    try:
        statements = _read_statements(json.loads(document))
    except InvalidArgument, ValueError, RecursionError:
        return []
    if of_bucket:
        return list(dict.fromkeys(_compare_bucket_statements(statements, as_minio=as_minio)))
    return [] if as_minio else list(dict.fromkeys(_compare_user_statements(statements)))


def _compare_bucket_statements(statements: list[Statement], *, as_minio: bool) -> Iterator[str]:
    for statement in statements:
        if not _has_wildcard_principal(statement):
            if as_minio:
                yield "as in MinIO, a statement for named principals has no effect; attach a policy to them instead"
        elif statement["Effect"] == "Deny" and not _depends_on_caller(statement):
            if as_minio:
                yield 'as in MinIO, a Deny for "*" applies only to unsigned requests'
            else:
                yield 'unlike in MinIO, a Deny for "*" also applies to users and to the owner'


def _compare_user_statements(statements: list[Statement]) -> Iterator[str]:
    for effect in ("Allow", "Deny"):
        alike = [statement for statement in statements if statement["Effect"] == effect and "Resource" in statement]
        on_buckets = (statement for statement in alike if match_actions(statement) & ON_BUCKETS)
        patterns = {pattern for statement in on_buckets for pattern in _get_resource_patterns(statement)}
        for bucket in () if "*" in patterns else sorted(_to_bucket_patterns(patterns) - patterns):
            yield (
                f"unlike in MinIO, the {effect} on {bucket}/* does not cover actions on the bucket, such as listing; "
                f"for those, add the resource {_ARN}{bucket}"
            )
    denied = {action for rule in statements if rule["Effect"] == "Deny" for action in match_actions(rule)}
    for action in ("s3:GetObject", "s3:DeleteObject"):
        if action in denied and f"{action}Version" not in denied:
            yield f"unlike in MinIO, the Deny of {action} does not cover versions; for those, add {action}Version"


def describe_stricter_access(document: str) -> Iterator[str]:
    """Describes the requests that dwd may deny under a policy, although MinIO allows them.

    The policy must be translatable.
    """
    for statement in _read_statements(json.loads(document)):
        named, allows = match_actions(statement), statement["Effect"] == "Allow"
        for action, needed, request in _ALSO_NEEDED:
            present, absent = (action, needed) if allows else (needed, action)
            if present in named and absent not in named:
                yield f"{request} also needs {needed}"
        conditions = json.dumps(statement.get("Condition", {})).lower()
        if "objecttag" in conditions:
            yield "conditions on tags are evaluated as at AWS"
        if "s3:prefix" in conditions or "s3:delimiter" in conditions:
            yield "the list of buckets may leave out those with a condition on the prefix"
        if not allows:
            yield from _describe_wider_denial(statement)
        elif named & {"s3:GetBucketPolicy", "s3:PutBucketPolicy"} and _loses_object_acls(statement):
            yield "an object's ACL needs a right on BUCKET/*"


def limit_key_policy(policy: Any, of_user: Iterable[Any]) -> Any:
    """Returns an access key's policy, with a Deny on ListBucketVersions added if translation would grant that right.

    In MinIO, either ListBucket or ListBucketVersions permits listing versions. However, the key's policy and its user's
    policies (`of_user`) must allow the same one of these actions. If one allows only ListBucket and the other only
    ListBucketVersions, MinIO refuses the listing. After translation both would allow ListBucketVersions, so the Deny is
    needed.
    """
    own = _find_unpaired_list_actions(policy)
    if not any(_LISTINGS - listing in own for attached in of_user for listing in _find_unpaired_list_actions(attached)):
        return policy
    denial = {"Effect": "Deny", "Action": ["s3:ListBucketVersions"], "Resource": [f"{_ARN}*"]}
    return {"Statement": [*_read_statements(policy), denial]}


def is_same_policy(one: str, other: str) -> bool:
    """Returns whether two JSON policies are equal, ignoring the order of list items."""
    return bool(_sort_deeply(json.loads(one)) == _sort_deeply(json.loads(other)))


def _describe_wider_denial(statement: Statement) -> Iterator[str]:
    named = match_actions(statement)
    if named & ON_OBJECT_ACLS:
        yield "a Deny on objects also covers their ACLs"
    if len(named & _LISTINGS) == 1:
        yield "a Deny on either kind of listing refuses listing versions"
    if "s3:ListAllMyBuckets" in named and "*" in _to_bucket_patterns(_get_resource_patterns(statement)):
        yield "the list of buckets is refused, where MinIO shortens it"
    if any(action.endswith("VersionTagging") and action.replace("Version", "") not in named for action in named):
        yield "a Deny on the tags of versions takes effect, which MinIO ignores"


def _find_unpaired_list_actions(policy: Any) -> set[frozenset[str]]:
    try:
        allowing = [statement for statement in _read_statements(policy) if statement["Effect"] == "Allow"]
    except InvalidArgument:
        return set()
    return {listings for statement in allowing if len(listings := match_actions(statement) & _LISTINGS) == 1}


def _read_statements(policy: Any) -> list[Statement]:
    """Returns a policy's statements in normalized form. Raises InvalidArgument.

    A single action or resource is wrapped in a list, and empty elements are removed.
    """
    policy = json.loads(json.dumps(policy).replace("${aws:userid}", "${aws:username}"))
    statements: list[Any] = _to_list(policy.get("Statement")) if isinstance(policy, dict) else [None]
    if not all(map(_is_well_formed, statements)):
        raise InvalidArgument("migrate.export", "a statement has an unknown form")
    return [
        {name: _to_list(value) if name in _LISTS else value for name, value in statement.items() if value}
        for statement in statements
    ]


def _is_well_formed(statement: Any) -> bool:
    if not isinstance(statement, dict) or not isinstance(conditions := statement.get("Condition") or {}, dict):
        return False
    return (
        statement.get("Effect") in ("Allow", "Deny")
        and bool(statement.get("Action") or statement.get("NotAction"))
        and not (statement.get("Resource") and statement.get("NotResource"))
        and all(isinstance(text, str) for name in _LISTS for text in _to_list(statement.get(name)))
        and all(isinstance(keys, dict) for keys in conditions.values())
    )


def _translate_statement(statement: Statement, *, of_bucket: bool, is_stored: bool = True) -> Iterator[Statement]:
    """Yields the equivalent statements. `is_stored` says that clients will read and edit them.

    Nothing is then added to a bucket's Allow. The reason is `mc anonymous set none`, which makes a bucket private. It
    removes only the entries that it knows, so added entries would stay public.
    """
    if not (actions := translate_actions(statement)):
        return
    if not _get_resource_patterns(statement):
        raise InvalidArgument("migrate.export", "a statement has no resource")
    if (conditions := translate_conditions(statement.get("Condition", {}), is_anonymous=of_bucket)) is None:
        return
    if of_bucket and is_stored and statement["Effect"] == "Allow":
        actions &= match_actions(statement)
    rest = {name: value for name, value in statement.items() if name not in {*_LISTS, "Condition"}}
    rest |= {"Condition": conditions} if conditions else {}
    element = "NotResource" if "NotResource" in statement else "Resource"
    for chosen, patterns in (_split_bucket_statement if of_bucket else _split_user_statement)(statement, actions):
        if chosen and (patterns or element == "NotResource"):
            resources = {element: sorted(_ARN + name for name in patterns)} if patterns else {"Resource": [f"{_ARN}*"]}
            yield rest | build_action_element(chosen, statement) | resources


def _split_bucket_statement(statement: Statement, actions: frozenset[str]) -> Iterator[tuple[frozenset[str], set[str]]]:
    """Splits a statement of a bucket policy into pairs of actions and resource patterns."""
    patterns = _get_resource_patterns(statement)
    buckets = {pattern for pattern in patterns if "/" not in pattern}
    if statement["Effect"] == "Deny":
        yield actions & ON_OBJECT_ACLS, {f"{bucket}/*" for bucket in buckets}
        patterns = _add_trailing_slash_forms(patterns)
    yield (
        _drop_inapplicable_actions(
            statement, actions - ON_OBJECT_ACLS - {"s3:CreateBucket", "s3:ListAllMyBuckets"}, patterns
        ),
        patterns,
    )


def _split_user_statement(statement: Statement, actions: frozenset[str]) -> Iterator[tuple[frozenset[str], set[str]]]:
    """Splits a statement of a user policy into pairs of actions and resource patterns.

    Bucket actions and object actions share one pair, unless that would change what the statement matches.
    """
    objects = _add_trailing_slash_forms(_get_resource_patterns(statement))
    buckets = _to_bucket_patterns(objects)
    whole = {bucket if bucket in objects and bucket.endswith("*") else f"{bucket}/*" for bucket in buckets}
    adds_objects = any(
        _has_wildcard(bucket.removesuffix("*")) or ("*" in bucket and f"{bucket}/*" not in objects)
        for bucket in buckets - objects
    )
    adds_buckets = any("/" not in pattern for pattern in objects - buckets)
    if adds_objects or adds_buckets or whole != set(filter(_can_match_objects, objects)):
        if statement["Effect"] == "Deny":
            yield actions & ON_OBJECT_ACLS, whole
        elif "Resource" in statement:
            yield actions & ON_OBJECT_ACLS, {name for name in whole & objects if not _has_wildcard(name.rstrip("/*"))}
        actions -= ON_OBJECT_ACLS
    if adds_objects or adds_buckets:
        yield actions & ON_BUCKETS, buckets
        yield actions & ON_OBJECTS, set(filter(_can_match_objects, objects))
    elif statement["Effect"] == "Allow":
        yield actions, objects | buckets
    else:
        yield _drop_inapplicable_actions(statement, actions, objects | buckets), objects | buckets


def _loses_object_acls(statement: Statement) -> bool:
    kept = {
        name
        for actions, names in _split_user_statement(statement, ACTIONS)
        if actions & ON_OBJECT_ACLS
        for name in names
    }
    buckets = _to_bucket_patterns(_get_resource_patterns(statement))
    return "NotResource" in statement or any(kept.isdisjoint({bucket, f"{bucket}/*"}) for bucket in buckets)


def _drop_inapplicable_actions(statement: Statement, actions: frozenset[str], patterns: set[str]) -> frozenset[str]:
    """Removes the actions that apply to none of the resource patterns, because dwd would reject such a statement.

    A Deny statement may list a wildcard such as `s3:Get*`. If one action that matches the wildcard remains, every
    action that matches the wildcard is kept.
    """
    if "Resource" in statement and all("/" in pattern for pattern in patterns):
        actions -= ON_BUCKETS
    if "Resource" in statement and not any(map(_can_match_objects, patterns)):
        actions &= ON_BUCKETS
    written = statement.get("Action", ()) if statement["Effect"] == "Deny" and "NotAction" not in statement else ()
    return actions | expand_actions(pattern for pattern in written if expand_actions([pattern]) & actions)


def _to_bucket_patterns(patterns: Iterable[str]) -> set[str]:
    """Converts MinIO resource patterns to patterns on bucket names.

    The result matches exactly the buckets that MinIO would match with `patterns`.
    """
    buckets = set[str]()
    for pattern in patterns:
        if pattern.endswith("*") or not _has_wildcard(pattern):
            buckets.add(pattern)
        if (stem := pattern.rstrip("*")).endswith(("/", "?")):
            buckets.add(stem[:-1])
    return {bucket for bucket in buckets if bucket and "/" not in bucket}


def _add_trailing_slash_forms(patterns: set[str]) -> set[str]:
    return patterns | {f"{name}/" for name in patterns if "/" in name and name[-1] != "/" and not _has_wildcard(name)}


def _get_resource_patterns(statement: Statement) -> set[str]:
    return {name.removeprefix(_ARN) for name in statement.get("Resource") or statement.get("NotResource", ())}


def _has_wildcard(pattern: str) -> bool:
    return "*" in pattern or "?" in pattern


def _can_match_objects(pattern: str) -> bool:
    return "/" in pattern or "*" in pattern


def _confine_to_anonymous(statements: list[Statement]) -> tuple[list[Statement], bool]:
    """Restricts a bucket policy's statements to anonymous requests where possible, by adding a condition.

    Returns the statements, and whether any Deny still applies to signed requests.

    MinIO's client command `mc anonymous` cannot remove an Allow that has an added condition. An Allow that this command
    might edit is therefore left unrestricted. It then also applies to signed requests, unless the setting
    `objects.minio_compatible` is on. If there is such an Allow, every Deny is left unrestricted too. Otherwise, signed
    requests could get more access than anonymous ones.
    """
    denials = [statement for statement in statements if statement["Effect"] == "Deny"]
    shared = list(filter(_is_editable_by_mc, statements))
    if shared and any(map(_depends_on_caller, denials)):
        raise InvalidArgument("migrate.export", "a Deny depends on who signs, so users would get more than the public")
    shared += denials if shared else []
    for statement in statements:
        if statement not in shared:
            keys = statement.setdefault("Condition", {}).setdefault("StringEquals", {})
            keys["aws:PrincipalType"] = ["Anonymous"]
    return statements, bool(shared and denials)


def _is_editable_by_mc(statement: Statement) -> bool:
    keys = {key for keys in statement.get("Condition", {}).values() for key in keys}
    return statement["Effect"] == "Allow" and keys <= {"s3:prefix"} and not _depends_on_caller(statement)


def _depends_on_caller(statement: Statement) -> bool:
    text = json.dumps(statement).lower()
    return any(key in text for key in _OF_CALLER)


def _has_wildcard_principal(statement: dict[str, Any]) -> bool:
    principal = statement.get("Principal")
    return "*" in _to_list(principal.get("AWS") if isinstance(principal, dict) else principal)


def _to_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


def _sort_deeply(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _sort_deeply(item) for name, item in sorted(value.items())}
    return sorted(map(_sort_deeply, value), key=json.dumps) if isinstance(value, list) else value
