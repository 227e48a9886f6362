"""Parses a JSON policy document into statements, and reports mistakes with the same errors as AWS.

A statement that could never take effect is refused. That is so if an action fits none of the resources, or does not
support a condition's key. The exception is an Allow in an identity policy. It may even name actions of other AWS
services, which grants nothing.

Source: AWS IAM "Grammar of the IAM JSON policy language"; S3 "Policies and permissions in Amazon S3" (20 KB).
"""

import json
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from functools import cache, lru_cache

from dwd.base.errors import InvalidArgument
from dwd.base.formats.minio_actions import KNOWN_TO_MINIO, expand_actions
from dwd.base.formats.minio_policies import translate_for_evaluation
from dwd.base.validation.fields import register_field
from dwd.base.work import Work, collect, run_to_completion
from dwd.objects.access.actions import Action, is_other_service_action, match_actions
from dwd.objects.access.caller_names import add_role_ids
from dwd.objects.access.conditions import Condition, read_condition
from dwd.objects.access.context import Context
from dwd.objects.access.error_lines import add_error_location
from dwd.objects.access.facts import list_absent_keys
from dwd.objects.access.keys import applies_to_actions
from dwd.objects.access.minio_syntax import normalize_fields, select_s3_actions
from dwd.objects.access.patterns import SCANS_MAX
from dwd.objects.access.policy import Policy, Statement
from dwd.objects.access.policy_errors import FIELD, POLICY_BYTES_MAX, PolicyRule, policy_error, reword_for_identity
from dwd.objects.access.principals import EVERYONE, Named, read_principals
from dwd.objects.access.texts import Match, compile_matcher, list_variables

VERSIONS = ("2008-10-17", "2012-10-17")

_ARN = "arn:aws:s3:::"
_OTHER_ARN = re.compile(r"arn:[a-z-]+:(?:(?!s3:)[a-z0-9-]+:[^:]*:[^:]*:|s3:[^:]*:[^:]+:(?:access|job|storage-lens))")
_MATCHES_NOTHING = compile_matcher((), variables=False)
_LOCATION = "s3:locationconstraint"
_LISTENING = frozenset({Action.LISTEN_BUCKET_NOTIFICATION})
_OPEN = re.compile(r"[*$]")
"""Matches the first star or variable, which ends a pattern's fixed prefix."""
_VARIABLE = re.compile(r"\$\{\s*+((?:aws|s3|jwt|ldap):[^{},]*+)([,}])", re.IGNORECASE)
_MAY_BE_UNKNOWN = re.compile(rb"\$|resourcetag|\\u", re.IGNORECASE)
_WHOLE_VARIABLE = re.compile(r"\$\{[^{}]*+\}")
_FIELDS = ("Version", "Id", "Statement")
_STATEMENT_FIELDS = (
    "Sid",
    "Effect",
    "Principal",
    "NotPrincipal",
    "Action",
    "NotAction",
    "Resource",
    "NotResource",
    "Condition",
)


class PolicyField:
    """Describes and validates policies for `dwctl validate`."""

    name = FIELD
    about = (
        "A bucket policy. A test validates it against the first bucket in the policy and does not check that "
        "users exist."
    )
    accepts = tuple((rule.name.lower(), rule.value) for rule in PolicyRule)

    def check(self, text: str) -> None:
        bucket_match = re.search(rf"{_ARN}([a-z0-9.-]+)", text)
        run_to_completion(
            read_new_policy(text.encode(errors="surrogatepass"), bucket_match[1] if bucket_match else "bucket")
        )


register_field(PolicyField())


def read_policy(data: bytes, bucket: str | None, *, as_minio: bool = False) -> Work[Policy]:
    """Parses a policy, and yields between statements so that other tasks can run.

    If `bucket` is None, the document is an identity policy, which names no principal and may name any bucket. With
    `as_minio`, it gets the meaning that it has in MinIO. Raises InvalidArgument access.malformed_policy.

    Earlier releases stored parts that cannot be evaluated. Those never lift a Deny, and never widen an Allow.
    """
    policy = yield from _read_as_written(data, bucket, as_minio=as_minio)
    if as_minio or not _MAY_BE_UNKNOWN.search(data):
        return policy
    variables = read_statements(data)[0] == "2012-10-17"
    statements = yield from collect(
        (_fail_closed(statement, variables=variables) for statement in policy.statements), 1
    )
    return Policy(tuple(statements))


def _read_as_written(data: bytes, bucket: str | None, *, as_minio: bool) -> Work[Policy]:
    try:
        return (yield from _read_policy(data, bucket, as_minio=as_minio))
    except InvalidArgument as error:
        if bucket is None:
            reword_for_identity(error)
        raise


def read_new_policy(data: bytes, bucket: str | None, *, as_minio: bool = False) -> Work[Policy]:
    """Parses a policy that is about to be stored. Unlike `read_policy`, it refuses parts that would have no effect.

    Earlier releases accepted those, so stored policies may have them.
    """
    policy = yield from _read_as_written(data, bucket, as_minio=as_minio)
    if as_minio:  # no earlier release has stored one, so every read makes all checks
        return policy
    version, entries = read_statements(data)
    for number, (statement, entry) in enumerate(zip(policy.statements, entries, strict=True), start=1):
        if number > 1:
            yield
        try:
            _refuse_empty_principal(entry)
            _refuse_unknown_values(statement, variables=version == "2012-10-17")
        except InvalidArgument as error:
            error.fields["statement"] = statement.label.removeprefix("statement ")[:128]
            if bucket is None:
                reword_for_identity(error)
            raise add_error_location(error, data.decode(), number) from None
    return policy


def _refuse_empty_principal(entry: object) -> None:
    principals = entry.get("Principal") if isinstance(entry, dict) else None
    if isinstance(principals, dict) and not any(principals.values()):
        hint = "list a user or a role, or remove the statement"
        raise policy_error(PolicyRule.PRINCIPAL, "Principal names nobody", hint=hint)


def _refuse_unknown_values(statement: Statement, *, variables: bool) -> None:
    """Raises InvalidArgument for a variable that is never filled in, or a restriction by the tags of a resource."""
    for text in (*statement.resource_patterns, *(text for test in statement.conditions for text in test.given)):
        for key, ending in _VARIABLE.findall(text):
            if not variables:
                hint = 'add "Version": "2012-10-17"; otherwise the variable is plain text'
                raise policy_error(PolicyRule.VARIABLE, "Policy variables need Version 2012-10-17", hint=hint)
            if ending == "}" and list_absent_keys([key.strip().lower()]):
                hint = "use another variable, or give it a default"
                raise policy_error(PolicyRule.VARIABLE, f"The variable {key[:128]} never has a value", hint=hint)
    for test in statement.conditions:
        if _restricts_by_resource_tag(test, statement):
            hint = "name the buckets in Resource, or use s3:ExistingObjectTag"
            raise policy_error(PolicyRule.CONDITION, "aws:ResourceTag cannot restrict access", hint=hint)


def _restricts_by_resource_tag(test: Condition, statement: Statement) -> bool:
    return test.key.startswith("aws:resourcetag/") and test.is_satisfied(Context(lambda _: ())) == statement.allows


def _fail_closed(statement: Statement, *, variables: bool) -> Statement:
    """Returns the statement as it applies if everything that `_refuse_unknown_values` refuses is against the caller."""

    def is_unknown(text: str) -> bool:
        return any(
            not variables or (ending == "}" and list_absent_keys([key.strip().lower()]))
            for key, ending in _VARIABLE.findall(text)
        )

    known = tuple(
        test
        for test in statement.conditions
        if not _restricts_by_resource_tag(test, statement)
        and not (test.negated == statement.allows and any(map(is_unknown, test.given)))
    )
    has_unknown_resource = statement.other_resources == statement.allows and any(
        map(is_unknown, statement.resource_patterns)
    )
    if has_unknown_resource:
        patterns = tuple(
            _WHOLE_VARIABLE.sub(lambda match: "*" if is_unknown(match[0]) else match[0], text)
            for text in statement.resource_patterns
        )
        spellings = add_role_ids(patterns) if variables else patterns
        statement = replace(
            statement,
            resource_patterns=patterns,
            resources=compile_matcher(spellings, variables=variables),
            open_resources=_compile_on_use([text for text in spellings if text.endswith("*")], variables=variables),
        )
    if len(known) == len(statement.conditions):
        return statement
    return replace(statement, actions=frozenset()) if statement.allows else replace(statement, conditions=known)


def read_statements(data: bytes) -> tuple[str, list[object]]:
    """Returns a document's version and its unchecked statements. Raises InvalidArgument access.malformed_policy."""
    check_policy_size(len(data))
    fields = _parse(data)
    _refuse_unknown_fields(fields, _FIELDS)
    version = fields.get("Version", "2008-10-17")
    if version not in VERSIONS:
        raise policy_error(PolicyRule.VERSION, "The policy must contain a valid version string")
    if "Statement" not in fields:
        raise policy_error(PolicyRule.GRAMMAR, "Missing required field Statement")
    entries = fields["Statement"] if isinstance(fields["Statement"], list) else [fields["Statement"]]
    if not entries:
        raise policy_error(PolicyRule.GRAMMAR, "Could not parse the policy: Statement is empty!")
    return str(version), entries


def has_no_statements(data: bytes) -> bool:
    """Returns whether a policy has a version and nothing else but an empty or null list. Raises InvalidArgument."""
    check_policy_size(len(data))
    fields = normalize_fields(_parse(data), _FIELDS)
    return fields.get("Version") in VERSIONS and fields.keys() <= {*_FIELDS} and fields.get("Statement") in (None, [])


def read_minio_statements(data: bytes) -> list[object]:
    """Returns the unchecked statements of a MinIO policy, which may have none. Raises InvalidArgument."""
    check_policy_size(len(data))
    fields = normalize_fields(_parse(data), _FIELDS)
    if fields.get("Version", "") not in ("", *VERSIONS):
        raise policy_error(PolicyRule.VERSION, "The policy must contain a valid version string")
    if (given := fields.get("Statement")) is None:
        raise policy_error(PolicyRule.GRAMMAR, "Missing required field Statement")
    entries = given if isinstance(given, list) else [given]
    return [normalize_fields(entry, _STATEMENT_FIELDS) if isinstance(entry, dict) else entry for entry in entries]


def _read_policy(data: bytes, bucket: str | None, *, as_minio: bool) -> Work[Policy]:
    version, entries = ("", read_minio_statements(data)) if as_minio else read_statements(data)
    statements = list[Statement]()
    for number, entry in enumerate(entries, start=1):
        if number > 1:  # so a policy of one statement takes no turn of the event loop
            yield
        if not isinstance(entry, dict):
            raise policy_error(
                PolicyRule.GRAMMAR, "Could not parse the policy: a statement is not an object", statement=number
            )
        try:
            if as_minio:
                statements += _read_minio_statement(entry, number, bucket)
            else:
                statements.append(_read_statement(entry, number, bucket, variables=version == "2012-10-17"))
        except InvalidArgument as error:
            error.fields.setdefault("statement", str(entry.get("Sid") or number)[:128])
            raise add_error_location(error, data.decode(), number) from None
    return Policy(tuple(statements))


def check_policy_size(length: int) -> None:
    """Checks a policy document's length in bytes. Raises InvalidArgument access.malformed_policy if it is too long."""
    if length > POLICY_BYTES_MAX:
        raise policy_error(
            PolicyRule.SIZE, "Policy exceeds the maximum allowed document size.", max_size_allowed=POLICY_BYTES_MAX
        )


def decode_policy_text(text: str) -> dict[str, object]:
    """Parses only a policy's JSON. Raises InvalidArgument access.malformed_policy, for example for a repeated key."""
    return _parse(text.lstrip("\ufeff \t\r\n").encode(errors="surrogatepass"))


def _parse(data: bytes) -> dict[str, object]:
    if not data.startswith(b"{"):
        raise policy_error(PolicyRule.JSON, "Policies must be valid JSON and the first byte must be '{'")
    try:
        document: dict[str, object] = json.loads(data.decode(), object_pairs_hook=_build_unique_dict)
        text = json.dumps(document, ensure_ascii=False)
        text.encode()  # half of a surrogate pair could never be shown again
    except json.JSONDecodeError as error:
        message = f"This policy contains invalid Json (line {error.lineno})"
        raise policy_error(PolicyRule.JSON, message, line=error.lineno) from None
    except ValueError, RecursionError:
        raise policy_error(PolicyRule.JSON, "This policy contains invalid Json") from None
    if _count_slow_patterns(text) > SCANS_MAX:
        raise policy_error(PolicyRule.PATTERN, f"More than {SCANS_MAX} patterns in the policy have a ? between two *")
    return document


def _count_slow_patterns(document: str) -> int:
    """Counts the pattern pieces with a ? between two stars, which need a slow search (see `patterns`)."""
    unescaped = document.replace("\\\\", "").replace('\\"', "")
    return sum("?" in piece for text in unescaped.split('"') for piece in text.split("*")[1:-1])


def _build_unique_dict(pairs: list[tuple[str, object]]) -> dict[str, object]:
    fields = dict(pairs)
    if len(fields) != len(pairs):
        ((name, _),) = Counter(name for name, _ in pairs).most_common(1)
        raise policy_error(PolicyRule.JSON, f"This policy contains invalid Json: {name[:128]!a} is repeated")
    return fields


def _read_minio_statement(entry: dict[str, object], number: int, bucket: str | None) -> Iterator[Statement]:
    """Yields the statements that together decide as this one does in MinIO."""
    given = {name: value for name, value in entry.items() if value not in (None, [])}
    _check_minio_statement(given, bucket)
    try:
        parts = list(translate_for_evaluation(given, of_bucket=bucket is not None))
    except InvalidArgument as error:
        raise policy_error(PolicyRule.GRAMMAR, f"Policy cannot be applied: {error.message[:256]}") from None
    for part in parts:
        part.pop("Principal", None)
        statement = _read_statement(part, number, None, variables=True, is_translated=True)
        _refuse_unknown_values(statement, variables=True)
        yield replace(
            statement,
            principals=Named(everyone=True, only_unsigned=bucket is not None),
            actions=_LISTENING if statement.names_listening else statement.actions - _LISTENING,
        )


def _check_minio_statement(given: dict[str, object], bucket: str | None) -> None:
    """Raises InvalidArgument for a mistake that the translation would hide."""
    allows = _read_effect(given, bucket)
    if bucket is not None:
        principals, others = _read_negatable(given, "Principal")
        if others:
            raise policy_error(PolicyRule.PRINCIPAL, "MinIO's policies have no NotPrincipal", hint="use Principal")
        if principals != EVERYONE and not (isinstance(principals, dict) and principals.get("AWS")):
            raise policy_error(PolicyRule.PRINCIPAL, "Invalid principal in policy", principal=str(principals)[:128])
    listed, other_actions = _read_negatable(given, "Action")
    names = select_s3_actions(
        _read_strings(listed, "action"), of_bucket=bucket is not None, denies=allows == other_actions
    )
    if names or other_actions:
        element, other_resources = _read_negatable(given, "Resource")
        resources = tuple(_read_resource(arn, bucket) for arn in _read_strings(element, "resource"))
        _ = list(_read_conditions(given.get("Condition"), variables=True, allows=allows))
        if bucket is not None and not (other_actions or other_resources):
            named = {
                text: match_actions(text, on_cluster=True) for text in names if expand_actions([text]) & KNOWN_TO_MINIO
            }
            _refuse_ineffective(named, resources, ())


def _read_effect(given: dict[str, object], bucket: str | None) -> bool:
    """Returns whether the statement allows. Raises InvalidArgument, also for a principal in an identity policy."""
    effect = given.get("Effect")
    if effect is None:
        raise policy_error(PolicyRule.GRAMMAR, "Missing required field Effect")
    if effect not in ("Allow", "Deny"):
        raise policy_error(PolicyRule.GRAMMAR, f"Invalid effect: {str(effect)[:128]}")
    if bucket is None and given.keys() & {"Principal", "NotPrincipal"}:
        hint = "remove Principal: the policy applies to whoever it is attached to"
        raise policy_error(PolicyRule.PRINCIPAL, "Policy document should not specify a principal", hint=hint)
    return effect == "Allow"


def _read_statement(
    given: dict[str, object], number: int, bucket: str | None, *, variables: bool, is_translated: bool = False
) -> Statement:
    _refuse_unknown_fields(given, _STATEMENT_FIELDS)
    allows = _read_effect(given, bucket)
    principals, others = (EVERYONE, False) if bucket is None else _read_negatable(given, "Principal")
    if allows and others:
        raise policy_error(
            PolicyRule.PRINCIPAL,
            "Allow with NotPrincipal is not supported: it would grant access to everyone else",
            hint="use Principal with Allow, or NotPrincipal with Deny",
        )
    listed, other_actions = _read_negatable(given, "Action")
    names = dict.fromkeys(_read_strings(listed, "action"))
    named = {text: _read_action(text, bucket, denied=not (allows or other_actions)) for text in names}
    actions = frozenset[Action]().union(*named.values())
    is_idle = not (actions or other_actions)  # its resources and conditions are those of other services
    resource_element, other_resources = _read_negatable(given, "Resource")
    arns, may_skip = _read_strings(resource_element, "resource"), bucket is None and allows != other_resources
    resources = tuple(
        _read_resource(arn, bucket) for arn in arns if not (is_idle or (may_skip and _OTHER_ARN.match(arn)))
    )
    conditions = () if is_idle else tuple(_read_conditions(given.get("Condition"), variables=variables, allows=allows))
    keys = _list_condition_keys(resources, conditions, variables=variables)
    if bucket is not None and _LOCATION in keys:
        raise policy_error(PolicyRule.CONDITION, "Policy has an invalid condition key", key=_LOCATION)
    patterns = add_role_ids(resources) if variables and allows == other_resources else resources
    may_be_ineffective = is_translated or (bucket is None and allows)  # as in MinIO and AWS
    if not (other_actions or may_be_ineffective):
        _refuse_ineffective(named, () if other_resources else resources, conditions)
    sid = given.get("Sid", "")
    if not isinstance(sid, str):
        raise policy_error(PolicyRule.GRAMMAR, "Invalid Sid in policy")
    matcher = compile_matcher(patterns, variables=variables)
    open_ended = [text for text in patterns if text.endswith("*")]
    return Statement(
        label=sid or f"statement {number}",
        allows=allows,
        principals=read_principals(principals, others=others, denies=not allows),
        actions=_share_actions(frozenset(Action) - actions if other_actions else actions),
        resources=matcher,
        resource_patterns=resources,
        open_resources=matcher
        if len(open_ended) == len(patterns)
        else _compile_on_use(open_ended, variables=variables),
        other_resources=other_resources,
        conditions=conditions,
        keys=keys,
        names_listening=_LISTENING in named.values(),
    )


def _compile_on_use(patterns: list[str], *, variables: bool) -> Match:
    if not patterns:
        return _MATCHES_NOTHING
    compile_once = cache(lambda: compile_matcher(patterns, variables=variables))
    return lambda text, context: compile_once()(text, context)  # noqa: PLW0108


@lru_cache(maxsize=256)
def _share_actions(actions: frozenset[Action]) -> frozenset[Action]:
    """Returns an equal set that other statements use too. The garbage collector visits each object of each policy."""
    return actions


def _read_action(text: str, bucket: str | None, *, denied: bool) -> frozenset[Action]:
    """Returns the S3 actions that `text` matches, or an empty set if it names another service's actions.

    Raises InvalidArgument if the statement denies another service's actions, because dwd would not enforce that denial.
    """
    if bucket is not None or not is_other_service_action(text):
        return match_actions(text, on_cluster=bucket is None)
    if denied:
        hint = "remove it: dwd enforces a Deny only for S3 actions on buckets and objects"
        raise policy_error(PolicyRule.ACTION, "Policy has invalid action", hint=hint, action=text[:128])
    return frozenset()


def _list_condition_keys(
    resources: tuple[str, ...], conditions: tuple[Condition, ...], *, variables: bool
) -> frozenset[str]:
    texts = (*resources, *(text for condition in conditions for text in condition.given)) if variables else ()
    return frozenset(condition.key for condition in conditions) | list_variables(texts)


def _read_resource(text: str, bucket: str | None) -> str:
    """Returns a resource pattern without its `arn:aws:s3:::` prefix.

    Raises InvalidArgument if the pattern is malformed, or can match neither `bucket` nor any of its objects.
    """
    name = text.removeprefix(_ARN)
    if bucket is None and (text == "*" or text != name != ""):
        return name
    start = _OPEN.split(name, maxsplit=1)[0]
    possible = (
        bucket is not None
        and (start != name or len(name) >= len(bucket))
        and all(char in {expected, "?"} for char, expected in zip(start, f"{bucket}/", strict=False))
    )
    if name == text or not possible:
        raise policy_error(PolicyRule.RESOURCE, "Policy has invalid resource", resource=text[:128])
    return name


def _read_conditions(given: object, *, variables: bool, allows: bool) -> Iterator[Condition]:
    if given is None:
        return
    if not isinstance(given, dict):
        raise policy_error(PolicyRule.CONDITION, "Invalid Condition in policy")
    for name, keys in given.items():
        if not isinstance(keys, dict) or not keys:
            raise policy_error(PolicyRule.CONDITION, f"Invalid Condition in policy : {name[:128]}")
        for key, values in keys.items():
            yield read_condition(
                name, key, _read_strings(values, "condition value"), variables=variables, allows=allows
            )


def _refuse_ineffective(
    named: dict[str, frozenset[Action]], resources: tuple[str, ...], conditions: tuple[Condition, ...]
) -> None:
    """Raises InvalidArgument if an action applies to none of the resources, or does not support a condition's key.

    A Deny that never takes effect would be a security hole.
    """
    buckets = not resources or any("/" not in text for text in resources)
    objects = not resources or any("/" in text or "*" in text for text in resources)
    for name, actions in named.items():
        if not any(objects if action.targets_object else buckets for action in actions):
            raise policy_error(
                PolicyRule.RESOURCE,
                "Action does not apply to any resource(s) in statement",
                hint="use arn:aws:s3:::BUCKET/* for objects and arn:aws:s3:::BUCKET for the bucket",
                action=name[:128],
            )
        for condition in conditions:
            if not applies_to_actions(condition.key, actions):
                raise policy_error(
                    PolicyRule.CONDITION,
                    "Conditions do not apply to combination of actions and resources in statement",
                    key=condition.key[:128],
                )


def _read_negatable(given: dict[str, object], name: str) -> tuple[object, bool]:
    """Returns the value of `name` or `Not<name>`, and whether it is negated. Exactly one must be present."""
    negated = f"Not{name}"
    if name in given and negated in given:
        raise policy_error(PolicyRule.GRAMMAR, f"Statement has both {name} and {negated}")
    if negated in given:
        return given[negated], True
    if name not in given:
        raise policy_error(PolicyRule.GRAMMAR, f"Missing required field {name}")
    return given[name], False


def _read_strings(given: object, what: str) -> tuple[str, ...]:
    """Returns a JSON value or list as strings, converting numbers and booleans."""
    values = given if isinstance(given, list) else [given]
    converted = tuple(_to_string(value) for value in values)
    texts = tuple(value for value in converted if value is not None)
    if not texts or len(texts) != len(converted):
        raise policy_error(PolicyRule.GRAMMAR, f"Policy has invalid {what}")
    return texts


def _to_string(value: object) -> str | None:
    match value:
        case str():
            return value
        case bool():
            return "true" if value else "false"
        case int() | float():
            return str(value)
        case _:
            return None


def _refuse_unknown_fields(given: dict[str, object], known: tuple[str, ...]) -> None:
    for name in given:
        if name not in known:
            raise policy_error(PolicyRule.GRAMMAR, f"Unknown field {name[:128]}")
