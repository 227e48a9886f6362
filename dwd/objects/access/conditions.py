"""Compiles and evaluates policy conditions. Each has an operator, a condition key and a list of values.

A condition is true if the request's value matches one of the listed values. With a "Not" operator, it is true if none
matches.

If the request lacks the key, the condition is normally false. It is true for "Not", "...IfExists" and "ForAllValues:"
operators. An operator with the prefix "ForAnyValue:" is always false in that case.

Source: AWS IAM "Condition operators", "Multivalued context keys".
"""

import hashlib
import operator
import re
from collections.abc import Callable
from enum import Enum

from dwd.base.errors import PermissionDenied
from dwd.base.frozen import frozen
from dwd.objects.access.caller_names import compile_match
from dwd.objects.access.context import UNVERIFIED_ADDRESS, Context
from dwd.objects.access.keys import is_known_key
from dwd.objects.access.policy_errors import PolicyRule, policy_error
from dwd.objects.access.texts import Match, compile_matcher
from dwd.objects.access.values import read_address, read_date, read_network, read_number

GROUPS, GROUPS_KEPT_FOR = "jwt:groups", "groups-kept-for"
"""GROUPS is the condition key for a session's groups. GROUPS_KEPT_FOR is the claim that marks them as incomplete.

A session token has limited space, so it may omit some of the user's groups. The claim then lists the digests of the
policy conditions that can still be evaluated with the remaining groups.
"""
_ARN_PARTS = 6
_ARN = re.compile(r"((?>\$\{[^{}]*+\}|[^:])*+):" * (_ARN_PARTS - 1) + "(.*)", re.DOTALL)
"""Splits an ARN into its parts, ignoring colons inside variables."""


class Values(Enum):
    """The set operator of a condition. It says whether any or all of the request's values for a key must match."""

    ONE = ""
    ANY = "ForAnyValue"
    ALL = "ForAllValues"


@frozen
class Condition:
    """A compiled condition.

    `operator` has no set prefix or IfExists suffix, `key` is lowercase, and `given` holds the values as written.
    """

    operator: str
    key: str
    given: tuple[str, ...]
    values: Values = Values.ONE
    if_exists: bool = False
    negated: bool = False
    in_deny: bool = False
    match: Match

    def compute_digest(self) -> str:
        return hashlib.sha256(ascii((self.operator, self.given)).encode()).hexdigest()[:16]

    def is_satisfied(self, context: Context) -> bool:
        """Evaluates the condition. Raises PermissionDenied if it may depend on groups omitted from the session."""
        kept_for = self.key == GROUPS and context.values(f"jwt:{GROUPS_KEPT_FOR}")
        if kept_for and self.compute_digest() not in kept_for:
            message = "A policy needs groups that did not fit into this session. Request a new one."
            raise PermissionDenied("s3.expired_token", message)
        request_values = context.values(self.key)
        if self.operator == "Null":
            return self.match("false" if request_values else "true", context)
        if self.key == "aws:sourceip" and UNVERIFIED_ADDRESS in request_values:
            return self.in_deny
        if not request_values:  # as in AWS, IfExists does not change what ForAnyValue gives for an absent key
            return self.values is Values.ALL or (self.values is Values.ONE and (self.if_exists or self.negated))
        match, negated = self.match, self.negated
        if len(request_values) == 1:
            return match(request_values[0], context) is not negated
        if self.values is Values.ALL or (negated and self.values is Values.ONE):
            return all(match(value, context) != negated for value in request_values)
        return any(match(value, context) != negated for value in request_values)


def read_condition(name: str, key: str, given: tuple[str, ...], *, variables: bool, allows: bool = True) -> Condition:
    """Compiles the condition written as {name: {key: given}}. Raises InvalidArgument access.malformed_policy."""
    quantifier, colon, rest = name.rpartition(":")
    if_exists = rest.endswith("IfExists") and rest != "NullIfExists"
    bare = rest.removesuffix("IfExists") if if_exists else rest
    if bare not in _MAKERS or (colon and quantifier not in {Values.ANY.value, Values.ALL.value}):
        raise policy_error(PolicyRule.CONDITION, f"Invalid Condition type : {name[:128]}")
    lower = key.lower()
    if not is_known_key(lower):
        raise policy_error(PolicyRule.CONDITION, "Policy has an invalid condition key", key=key[:128])
    make, negated = _MAKERS[bare], "Not" in bare
    if bare.startswith(("String", "Arn")):
        match = compile_match(lower, given, lambda texts: make(texts, variables), restricts=allows == negated)
    else:
        match = make(given, variables)
    return Condition(
        operator=bare,
        key=lower,
        given=given,
        values=Values(quantifier),
        if_exists=if_exists,
        negated=negated,
        in_deny=not allows,
        match=match,
    )


Maker = Callable[[tuple[str, ...], bool], Match]
"""Compiles a condition's values into a matcher. The second argument enables policy variables."""


def _compile_equals(given: tuple[str, ...], variables: bool) -> Match:
    return compile_matcher(given, variables=variables, wildcards=False)


def _compile_ignore_case(given: tuple[str, ...], variables: bool) -> Match:
    match = compile_matcher(given, variables=variables, wildcards=False, folded=True)
    return lambda value, context: match(value.casefold(), context)


def _compile_like(given: tuple[str, ...], variables: bool) -> Match:
    return compile_matcher(given, variables=variables)


def _compile_arn(given: tuple[str, ...], variables: bool) -> Match:
    """Matches the six parts of an ARN separately, so that a wildcard cannot span a colon."""
    arn_matchers = []
    for text in given:
        parts = _ARN.fullmatch("*:*:*:*:*:*" if text == "*" else text)
        if parts is None:
            raise policy_error(PolicyRule.CONDITION, "Invalid ARN in Conditions", value=text[:128])
        arn_matchers.append([compile_matcher((part,), variables=variables) for part in parts.groups()])

    def match(value: str, context: Context) -> bool:
        value_parts = value.split(":", _ARN_PARTS - 1)
        return len(value_parts) == _ARN_PARTS and any(
            all(matches(part, context) for matches, part in zip(matchers, value_parts, strict=True))
            for matchers in arn_matchers
        )

    return match


def _compile_bool(given: tuple[str, ...], variables: bool) -> Match:
    del variables
    accepted = {value.lower() for value in given}
    if not accepted <= {"true", "false"}:
        raise policy_error(PolicyRule.CONDITION, "Invalid boolean value in Conditions", value=",".join(given)[:128])
    return lambda value, _context: value.lower() in accepted


def _compile_address(given: tuple[str, ...], variables: bool) -> Match:
    del variables
    networks = []
    for text in given:
        network = read_network(text)
        if network is None:
            raise policy_error(PolicyRule.CONDITION, "Invalid IP address in Conditions", value=text[:128])
        networks.append(network)

    def match(value: str, _context: Context) -> bool:
        parsed = read_address(value)
        return parsed is not None and any(
            parsed[0] == version and parsed[1] & mask == address for version, address, mask in networks
        )

    return match


def _make_comparison(
    read: Callable[[str], float | None], type_name: str, compare: Callable[[float, float], bool]
) -> Maker:
    def make(given: tuple[str, ...], variables: bool) -> Match:
        del variables
        operands = []
        for text in given:
            number = read(text)
            if number is None:
                raise policy_error(PolicyRule.CONDITION, f"Invalid {type_name} in Conditions", value=text[:128])
            operands.append(number)

        def match(value: str, _context: Context) -> bool:
            actual = read(value)
            return actual is not None and any(compare(actual, operand) for operand in operands)

        return match

    return make


_ORDERS: dict[str, Callable[[float, float], bool]] = {
    "Equals": operator.eq,
    "NotEquals": operator.eq,
    "LessThan": operator.lt,
    "LessThanEquals": operator.le,
    "GreaterThan": operator.gt,
    "GreaterThanEquals": operator.ge,
}
_MAKERS: dict[str, Maker] = {
    "StringEquals": _compile_equals,
    "StringNotEquals": _compile_equals,
    "StringEqualsIgnoreCase": _compile_ignore_case,
    "StringNotEqualsIgnoreCase": _compile_ignore_case,
    "StringLike": _compile_like,
    "StringNotLike": _compile_like,
    "ArnEquals": _compile_arn,
    "ArnLike": _compile_arn,
    "ArnNotEquals": _compile_arn,
    "ArnNotLike": _compile_arn,
    "Bool": _compile_bool,
    "Null": _compile_bool,
    "IpAddress": _compile_address,
    "NotIpAddress": _compile_address,
    **{f"Numeric{name}": _make_comparison(read_number, "number", order) for name, order in _ORDERS.items()},
    **{f"Date{name}": _make_comparison(read_date, "date", order) for name, order in _ORDERS.items()},
}
