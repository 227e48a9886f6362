"""Conditions of a statement: an operator, a key of the request, the values that the policy gives.

Of several values one has to match; for an operator with "Not" none may. A key that the request does not have matches
nothing, so that "Not" operators hold; "...IfExists" holds then in any case. "ForAllValues:" holds when the key has no
values, "ForAnyValue:" does not.

Source: AWS IAM "Condition operators", "Multivalued context keys".
"""

from __future__ import annotations

import hashlib
import operator
import re
from collections.abc import Callable
from enum import Enum

from dwd.base.errors import PermissionDenied
from dwd.base.frozen import frozen
from dwd.objects.access.caller_names import compile_match
from dwd.objects.access.context import Context
from dwd.objects.access.keys import is_known_key
from dwd.objects.access.policy_errors import PolicyRule, malformed
from dwd.objects.access.texts import Match, match_of
from dwd.objects.access.values import read_address, read_date, read_network, read_number

GROUPS, GROUPS_KEPT_FOR = "jwt:groups", "groups-kept-for"
"""A session that lacks some of its groups has the second as a claim: the digests of the conditions it can answer."""
_ARN_PARTS = 6
_ARN = re.compile(r"((?>\$\{[^{}]*+\}|[^:])*+):" * (_ARN_PARTS - 1) + "(.*)", re.DOTALL)
"""Its parts; a colon inside of a variable does not end one."""


class Values(Enum):
    """Which of a key's values have to match."""

    ONE = ""
    ANY = "ForAnyValue"
    ALL = "ForAllValues"


@frozen
class Condition:
    """`operator` without what stands before and after it; `key` in lower case; `given` as written."""

    operator: str
    key: str
    given: tuple[str, ...]
    values: Values = Values.ONE
    if_exists: bool = False
    negated: bool = False
    match: Match

    def compute_digest(self) -> str:
        return hashlib.sha256(ascii((self.operator, self.given)).encode()).hexdigest()[:16]

    def holds(self, context: Context) -> bool:
        """Raises PermissionDenied if the answer may depend on groups that the session has not kept."""
        kept_for = self.key == GROUPS and context.values(f"jwt:{GROUPS_KEPT_FOR}")
        if kept_for and self.compute_digest() not in kept_for:
            message = "A policy needs groups that did not fit into this session. Request a new one."
            raise PermissionDenied("s3.expired_token", message)
        found = context.values(self.key)
        if self.operator == "Null":
            return self.match("false" if found else "true", context)
        if not found:
            return self.values is Values.ALL or (self.values is Values.ONE and (self.if_exists or self.negated))
        match, negated = self.match, self.negated
        if len(found) == 1:
            return match(found[0], context) is not negated
        if self.values is Values.ALL or (negated and self.values is Values.ONE):
            return all(match(value, context) != negated for value in found)
        return any(match(value, context) != negated for value in found)


def read_condition(name: str, key: str, given: tuple[str, ...], *, variables: bool, allows: bool = True) -> Condition:
    """The condition that a policy writes as {name: {key: given}}. Raises InvalidArgument access.malformed_policy."""
    quantifier, colon, rest = name.rpartition(":")
    if_exists = rest.endswith("IfExists") and rest != "NullIfExists"
    bare = rest.removesuffix("IfExists") if if_exists else rest
    if bare not in _MAKERS or (colon and quantifier not in {Values.ANY.value, Values.ALL.value}):
        raise malformed(PolicyRule.CONDITION, f"Invalid Condition type : {name[:128]}")
    lower = key.lower()
    if not is_known_key(lower):
        raise malformed(PolicyRule.CONDITION, "Policy has an invalid condition key", key=key[:128])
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
        match=match,
    )


Maker = Callable[[tuple[str, ...], bool], Match]
"""Makes the match of the policy's values; whether they may hold variables."""


def _text(given: tuple[str, ...], variables: bool) -> Match:
    return match_of(given, variables=variables, wildcards=False)


def _folded(given: tuple[str, ...], variables: bool) -> Match:
    match = match_of(given, variables=variables, wildcards=False, folded=True)
    return lambda value, context: match(value.casefold(), context)


def _like(given: tuple[str, ...], variables: bool) -> Match:
    return match_of(given, variables=variables)


def _arn(given: tuple[str, ...], variables: bool) -> Match:
    """Each of the six parts between colons by itself, so that a star does not reach into the next one."""
    wanted = []
    for text in given:
        parts = _ARN.fullmatch("*:*:*:*:*:*" if text == "*" else text)
        if parts is None:
            raise malformed(PolicyRule.CONDITION, "Invalid ARN in Conditions", value=text[:128])
        wanted.append([match_of((part,), variables=variables) for part in parts.groups()])

    def match(value: str, context: Context) -> bool:
        found = value.split(":", _ARN_PARTS - 1)
        return len(found) == _ARN_PARTS and any(
            all(fits(part, context) for fits, part in zip(one, found, strict=True)) for one in wanted
        )

    return match


def _bool(given: tuple[str, ...], variables: bool) -> Match:
    del variables
    wanted = {value.lower() for value in given}
    if not wanted <= {"true", "false"}:
        raise malformed(PolicyRule.CONDITION, "Invalid boolean value in Conditions", value=",".join(given)[:128])
    return lambda value, _context: value.lower() in wanted


def _address(given: tuple[str, ...], variables: bool) -> Match:
    del variables
    networks = []
    for text in given:
        network = read_network(text)
        if network is None:
            raise malformed(PolicyRule.CONDITION, "Invalid IP address in Conditions", value=text[:128])
        networks.append(network)

    def match(value: str, _context: Context) -> bool:
        found = read_address(value)
        return found is not None and any(
            found[0] == version and found[1] & mask == address for version, address, mask in networks
        )

    return match


def _compared(read: Callable[[str], float | None], what: str, compare: Callable[[float, float], bool]) -> Maker:
    def make(given: tuple[str, ...], variables: bool) -> Match:
        del variables
        wanted = []
        for text in given:
            number = read(text)
            if number is None:
                raise malformed(PolicyRule.CONDITION, f"Invalid {what} in Conditions", value=text[:128])
            wanted.append(number)

        def match(value: str, _context: Context) -> bool:
            found = read(value)
            return found is not None and any(compare(found, one) for one in wanted)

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
    "StringEquals": _text,
    "StringNotEquals": _text,
    "StringEqualsIgnoreCase": _folded,
    "StringNotEqualsIgnoreCase": _folded,
    "StringLike": _like,
    "StringNotLike": _like,
    "ArnEquals": _arn,
    "ArnLike": _arn,
    "ArnNotEquals": _arn,
    "ArnNotLike": _arn,
    "Bool": _bool,
    "Null": _bool,
    "IpAddress": _address,
    "NotIpAddress": _address,
    **{f"Numeric{name}": _compared(read_number, "number", order) for name, order in _ORDERS.items()},
    **{f"Date{name}": _compared(read_date, "date", order) for name, order in _ORDERS.items()},
}
