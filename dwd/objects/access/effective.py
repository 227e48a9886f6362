"""Lists what one caller can do in one bucket, and why.

Each source of access is examined alone: ownership, the ACL, and every Allow statement. A statement's patterns only
suggest keys. `decide_access` then decides sample requests for them, with the Deny statements in force.

Conditions on the caller's identity are evaluated. Those on the request, such as its address, are assumed to favor the
caller, and are reported with the grant.
"""

import re
from collections.abc import Callable, Generator, Iterable, Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import product

from dwd.base.frozen import frozen
from dwd.objects.access.actions import Action
from dwd.objects.access.conditions import Condition
from dwd.objects.access.decide import BucketRules, ObjectRules, Reason, Request, decide_access
from dwd.objects.access.facts import list_absent_keys
from dwd.objects.access.policy import Policy, Statement
from dwd.objects.access.principals import ROLE
from dwd.objects.access.texts import compile_matcher

ALL_KEYS = "*"
ANY_MEMBER = "(member)"
"""The user name that stands for any member of a directory group."""
INTERSECTIONS_MAX = 1_000
_CONFIGURING = ("s3:Put", "s3:Delete")
_ACTIONS = (
    ("list", frozenset({Action.LIST_BUCKET, Action.LIST_BUCKET_VERSIONS})),
    ("read", frozenset({Action.GET_OBJECT, Action.GET_OBJECT_VERSION})),
    ("write", frozenset({Action.PUT_OBJECT})),
    ("delete", frozenset({Action.DELETE_OBJECT, Action.DELETE_OBJECT_VERSION})),
    ("administer", frozenset(a for a in Action if not a.targets_object and a.label.startswith(_CONFIGURING))),
    ("administer", frozenset({Action.PUT_OBJECT_ACL, Action.PUT_OBJECT_VERSION_ACL})),
)
"""The actions of each kind of access. Those of one entry all target either the bucket or objects."""
_ON_VERSION = (("read", Action.GET_OBJECT_VERSION), ("administer", Action.PUT_OBJECT_VERSION_ACL))
_ON_LATEST = (("read", Action.GET_OBJECT), *_ON_VERSION, ("administer", Action.PUT_OBJECT_ACL))
_OBJECT_REASONS = {Reason.OBJECT_ACL: "ACL of", Reason.OWNS_OBJECT: "owns"}
ACCESS_KINDS = tuple(dict(_ACTIONS))
_OF_BUCKET = ("aws:resourceaccount", "s3:resourceaccount", "aws:viaawsservice")
_OF_ROLE = (*_OF_BUCKET, "aws:principal", "aws:username", "ldap:")
_OF_USER = (*_OF_ROLE, "aws:userid", "aws:federatedprovider", "jwt:")
_VARIABLE = re.compile(r"\$\{([^{},]*)(?:,\s*'([^'{}]*)'\s*)?\}")
_WILDCARD = re.compile(r"[*?]")
_STAR_SAMPLES = ("*" * 64, "*", "")
"""What a star becomes in a sample key. Only a wildcard matches the first, so it stands for most keys."""


@frozen
class EffectiveGrant:
    source: str
    reason: str
    access: tuple[str, ...]
    keys: str = ALL_KEYS
    """A wildcard pattern."""
    except_keys: tuple[str, ...] = ()
    conditions: tuple[str, ...] = ()


ObjectProbe = Callable[[str, ObjectRules, bool], EffectiveGrant | None]
"""Takes a key, the rules of one of its versions, and whether that is the latest."""


@frozen
class _Rule:
    """A statement as it applies to one caller and bucket."""

    statement: Statement
    """The statement without its conditions."""
    in_bucket_policy: bool
    patterns: tuple[str, ...]
    """The key patterns that its Resource or NotResource names in the bucket."""
    condition: str
    """Describes what depends on the request."""


def find_effective_grants(request: Request, rules: BucketRules) -> Generator[None, None, list[EffectiveGrant]]:
    """Returns the grants of the request's caller, and yields between steps. The action and the key are ignored."""
    principal, applicable = request.principal, (yield from _list_applicable(request, rules))
    denials = [rule for rule in applicable if not rule.statement.allows]
    plain_request = replace(request, principal=replace(principal, admin=False)) if principal.admin else request
    sources: list[tuple[str, str, Request, BucketRules, _Rule | None]] = []
    if principal.admin:
        sources.append(("administrator", "is an administrator", request, rules, None))
    if principal.user and principal.user == rules.owner:
        named = ("ownership", "owns the bucket") if rules.is_owner_granted else ("policy", "policy _own-buckets")
        sources.append((*named, plain_request, replace(rules, acl=()), None))
    if any(grant.grantee != rules.owner for grant in rules.acl):
        acl = tuple(grant for grant in rules.acl if grant.grantee != rules.owner)
        sources.append(("acl", "bucket ACL", plain_request, replace(rules, owner="", acl=acl), None))
    if not (sources or applicable):
        return []
    unowned = replace(rules, owner="", acl=())
    sources += [(*_name_source(rule), plain_request, unowned, rule) for rule in applicable if rule.statement.allows]
    grants = []
    for source, reason, caller, bucket, allow in sources:
        scopes = yield from _Probe(caller, bucket, allow, denials).find_scopes()
        grants += [
            EffectiveGrant(
                source=source, reason=reason, access=tuple(kinds), keys=keys, except_keys=but, conditions=conditions
            )
            for (keys, but, conditions), kinds in scopes.items()
        ]
    return grants


def prepare_object_probe(request: Request, rules: BucketRules) -> Generator[None, None, ObjectProbe]:
    """Returns the function that finds what the owner and the ACL of an object give to the request's caller."""
    denials = [rule for rule in (yield from _list_applicable(request, rules)) if not rule.statement.allows]
    return _Probe(request, replace(rules, acl=()), None, denials).find_object_grant


def _list_applicable(request: Request, rules: BucketRules) -> Generator[None, None, list[_Rule]]:
    applicable = []
    for policy in filter(None, (request.rights.attached if request.rights else None, rules.policy)):
        for statement in policy.statements:
            if rule := _apply_to_caller(statement, request, in_bucket_policy=policy is rules.policy):
                applicable.append(rule)
            yield
    return applicable


_Scope = tuple[str, tuple[str, ...], tuple[str, ...]]
"""A key pattern, the patterns that are excluded from it, and the conditions."""


class _Probe:
    """Decides sample requests with one source of access, and the denials that hold for every request."""

    def __init__(self, request: Request, rules: BucketRules, allow: _Rule | None, denials: Sequence[_Rule]) -> None:
        in_force = [*(rule for rule in denials if not rule.condition), *filter(None, [allow])]
        own = Policy(tuple(rule.statement for rule in in_force if not rule.in_bucket_policy))
        self._request = replace(request, rights=request.rights and replace(request.rights, attached=own))
        self._rules = replace(rules, policy=Policy(tuple(rule.statement for rule in in_force if rule.in_bucket_policy)))
        self._allow, self._denials = allow, denials

    def find_scopes(self) -> Generator[None, None, dict[_Scope, list[str]]]:
        """Returns the kinds of access that are allowed in each scope."""
        scopes: dict[_Scope, list[str]] = {}
        for kind, actions in _ACTIONS:
            for action in self._choose_actions(actions):
                denials = [rule for rule in self._denials if action in rule.statement.actions]
                for keys in self._suggest_keys(denials) if action.targets_object else (None,):
                    if self._allows(action, keys):
                        kinds = scopes.setdefault(self._describe_scope(keys, denials), [])
                        if kind not in kinds:
                            kinds.append(kind)
                    yield
        return scopes

    def find_object_grant(self, key: str, found: ObjectRules, is_latest: bool) -> EffectiveGrant | None:
        kinds, denials, reason = dict[str, None](), list[_Rule](), ""
        for kind, action in _ON_LATEST if is_latest else _ON_VERSION:
            decision = decide_access(replace(self._request, action=action, key=key, found=found), self._rules)
            if kind not in kinds and decision.reason in _OBJECT_REASONS:
                kinds[kind], reason = None, _OBJECT_REASONS[decision.reason]
                denials += [rule for rule in self._denials if action in rule.statement.actions and rule not in denials]
        if not kinds:
            return None
        reason += " the object" if is_latest else " an earlier version"
        conditions = self._describe_scope(key, denials)[2]
        return EffectiveGrant(source="object", reason=reason, access=tuple(kinds), keys=key, conditions=conditions)

    def _choose_actions(self, actions: frozenset[Action]) -> Iterable[Action]:
        """Returns one action of each set that the statements treat alike. Ownership and ACLs need them all."""
        if self._allow is None:
            return _sort_actions(actions)
        alike = [actions & self._allow.statement.actions]
        for denied in (rule.statement.actions for rule in self._denials):
            alike = [part for group in alike for part in (group & denied, group - denied) if part]
        return [_sort_actions(group)[0] for group in alike if group]

    def _suggest_keys(self, denials: Sequence[_Rule]) -> Iterable[str]:
        allow = self._allow
        patterns = allow.patterns if allow and not allow.statement.other_resources else (ALL_KEYS,)
        for rule in denials:
            if rule.statement.other_resources and not rule.condition:  # it leaves only the keys that it names
                common = (keys for pair in product(patterns, rule.patterns) for keys in _intersect(*pair))
                patterns = tuple(dict.fromkeys(common))[:INTERSECTIONS_MAX]
        return patterns

    def _allows(self, action: Action, keys: str | None) -> bool:
        samples = [None] if keys is None else filter(None, (keys.replace("*", text) for text in _STAR_SAMPLES))
        requests = (replace(self._request, action=action, key=key) for key in samples)
        return any(decide_access(request, self._rules).allowed for request in requests)

    def _describe_scope(self, keys: str | None, denials: Sequence[_Rule]) -> _Scope:
        allow, request = self._allow, self._request
        conditions = [f"if {allow.condition}"] if allow and allow.condition else []
        excluded = list(allow.patterns) if keys and allow and allow.statement.other_resources else []
        for rule in denials:
            inverted = rule.statement.other_resources
            overlapping = [pattern for pattern in rule.patterns if keys and _may_overlap(keys, pattern)]
            if not rule.condition:
                excluded += [] if inverted else overlapping
            elif overlapping or inverted or rule.statement.covers(request.principal, request.bucket, request.context):
                conditions.append(f"unless {rule.condition} ({_name_source(rule)[1]})")
        return keys or ALL_KEYS, tuple(sorted(set(excluded))), tuple(conditions)


def _apply_to_caller(statement: Statement, request: Request, *, in_bucket_policy: bool) -> _Rule | None:
    """Returns the statement for this caller, or None if it can match none of their requests to the bucket."""
    if not statement.principals.matches(request.principal):
        return None
    resources, conditions = statement.resource_patterns, []
    if not (
        statement.other_resources
        or any(_may_overlap(text.partition("$")[0], f"{request.bucket}/") for text in resources)
    ):
        return None
    if statement.keys:
        user = request.principal.user
        known = _OF_BUCKET if user == ANY_MEMBER else _OF_ROLE if user.startswith(ROLE) else _OF_USER
        unknown = {key for key in statement.keys if not key.startswith(known)} - {*list_absent_keys(statement.keys)}
        for condition in statement.conditions:
            names_session = user.startswith(ROLE) and any("assumed-role/" in text for text in condition.given)
            if names_session or unknown & {condition.key, *_list_variables(condition.given)}:
                conditions.append(_describe_condition(condition))
            elif not condition.is_satisfied(request.context):
                return None
        statement = replace(statement, conditions=())
        filled = tuple(_fill_variables(text, request, statement.keys, unknown) for text in resources)
        if unknown & _list_variables(resources):
            conditions.append(f"the resource is {'not ' if statement.other_resources else ''}{', '.join(resources)}")
            if statement.other_resources:
                filled = tuple(text for text in filled if text in resources)
            statement = replace(statement, resources=compile_matcher(filled, variables=False))
        resources = filled
    patterns = tuple(dict.fromkeys(keys for text in resources for keys in _strip_prefix(text, f"{request.bucket}/")))
    if not (patterns or statement.other_resources or statement.resources(request.bucket, request.context)):
        return None
    return _Rule(
        statement=statement, in_bucket_policy=in_bucket_policy, patterns=patterns, condition=" and ".join(conditions)
    )


def _list_variables(texts: Iterable[str]) -> set[str]:
    return {match[1].strip().lower() for text in texts for match in _VARIABLE.finditer(text)}


def _fill_variables(text: str, request: Request, used: frozenset[str], unknown: set[str]) -> str:
    """Fills in the caller's values, and a star for each value that depends on the request."""

    def fill(match: re.Match[str]) -> str:
        if (key := match[1].strip().lower()) not in used:
            return match[0]
        values = ("*",) if key in unknown else request.context.values(key)
        return values[0] if values else match[0] if match[2] is None else match[2]

    return _VARIABLE.sub(fill, text)


@lru_cache(maxsize=1_024)
def _strip_prefix(pattern: str, prefix: str) -> tuple[str, ...]:
    """Returns patterns for what can follow the prefix in a match. A star can match beyond the prefix."""
    pattern = re.sub(r"\*+", "*", re.sub(r"\$\{([*?$])\}", r"\1", pattern))
    if pattern.startswith(prefix):
        return tuple(filter(None, [pattern.removeprefix(prefix)]))
    offsets = {0}
    for character in prefix:
        stars = {offset for offset in offsets if pattern.startswith("*", offset)}
        offsets |= {offset + 1 for offset in stars}
        offsets = stars | {offset + 1 for offset in offsets if pattern.startswith((character, "?"), offset)}
    rests = tuple(pattern[offset:] for offset in sorted(offsets) if offset < len(pattern))
    return (ALL_KEYS,) if ALL_KEYS in rests else rests


@lru_cache(maxsize=1_024)
def _may_overlap(first: str, second: str) -> bool:
    shorter, longer = sorted((_WILDCARD.split(pattern)[0] for pattern in (first, second)), key=len)
    return longer.startswith(shorter)


def _intersect(first: str, second: str) -> list[str]:
    """Suggests patterns for the keys that match both patterns."""
    start = max((_WILDCARD.split(pattern)[0] for pattern in (first, second)), key=len)
    if start in {first, second}:
        return [start]
    return [start + _merge(*rests) for rests in product(_strip_prefix(first, start), _strip_prefix(second, start))]


def _merge(first: str, second: str) -> str:
    if "*" not in first or "*" not in second:
        return second if "*" in first else first
    ours, theirs = first.split("*"), second.split("*")
    start, end = max(ours[0], theirs[0], key=len), max(ours[-1], theirs[-1], key=len)
    return "*".join([start, *ours[1:-1], *(piece for piece in theirs[1:-1] if piece not in ours[1:-1]), end])


@lru_cache(maxsize=1_024)
def _sort_actions(actions: frozenset[Action]) -> tuple[Action, ...]:
    return tuple(action for action in Action if action in actions)


def _name_source(rule: _Rule) -> tuple[str, str]:
    label = rule.statement.label
    if rule.in_bucket_policy:
        return "bucket-policy", f"bucket policy, {label}"
    return "group" if " of group " in label.partition(", ")[0] else "policy", label


def _describe_condition(condition: Condition) -> str:
    operator = ":".join(filter(None, (condition.values.value, condition.operator)))
    return f"{condition.key} {operator}{'IfExists' if condition.if_exists else ''} {', '.join(condition.given)}"
