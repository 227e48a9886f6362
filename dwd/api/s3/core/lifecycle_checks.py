"""Checks AWS's semantic constraints on lifecycle rules, individually and as a set.

Source: AWS, "Lifecycle configuration elements", "Supported lifecycle transitions".
"""

from collections.abc import Iterable, Sequence
from itertools import pairwise

from dwd.base.errors import InvalidArgument
from dwd.base.work import Work
from dwd.objects.core.lifecycle_actions import CHEAPER
from dwd.objects.core.lifecycle_rules import Filter, Move, Rule, When
from dwd.objects.s3protocol.xml_read import malformed_xml_error

RULES_MAX = 1_000
ID_CHARACTERS_MAX = 255
PREFIX_BYTES_MAX = 1_024
KEPT_MAX = 100
TAG_KEY_CHARACTERS_MAX = 128
TAG_VALUE_CHARACTERS_MAX = 256


def argument_error(argument: str, message: str) -> InvalidArgument:
    return InvalidArgument("s3.invalid_argument", message, argument_name=argument)


def _request_error(message: str) -> InvalidArgument:
    return InvalidArgument("s3.invalid_request", message)


def check_rule(rule: Rule) -> None:
    """Validates one lifecycle rule's ID, filter and actions.

    Raises InvalidArgument s3.invalid_argument, s3.invalid_request, s3.malformed_xml.
    """
    if len(rule.id) > ID_CHARACTERS_MAX:
        raise argument_error("ID", f"ID length should not exceed allowed limit of {ID_CHARACTERS_MAX}")
    _check_filter(rule.filter)
    for action, wanted in (
        ("AbortIncompleteMultipartUpload", rule.abort_days is not None),
        ("ExpiredObjectDeleteMarker", bool(rule.sweeps_markers)),
    ):
        if wanted and rule.filter.tags:
            raise _request_error(f"{action} cannot be specified with Tags.")
        if wanted and rule.filter.tests_tags_or_size:
            raise _request_error(f"{action} cannot be specified with Object Size.")
    if max(rule.noncurrent_kept, *(move.kept for move in rule.noncurrent_moves), 0) > KEPT_MAX:
        raise argument_error("NewerNoncurrentVersions", f"'NewerNoncurrentVersions' must not exceed {KEPT_MAX}")
    _check_transitions(rule.moves, rule.expires, "Transition")
    deleted = None if rule.noncurrent_days is None else When(days=rule.noncurrent_days)
    _check_transitions(rule.noncurrent_moves, deleted, "NoncurrentVersionTransition")


def check_rules(rules: Sequence[Rule]) -> Work[None]:
    """Validates the rules as a set: their number, their IDs, and their use of the legacy top-level Prefix.

    Raises InvalidArgument s3.malformed_xml, s3.invalid_argument, s3.invalid_request.
    """
    if not rules:
        raise malformed_xml_error("a LifecycleConfiguration requires at least one Rule")
    if len(rules) > RULES_MAX:
        raise _request_error(f"The number of lifecycle rules must not exceed the allowed limit of {RULES_MAX} rules.")
    if len({rule.id for rule in rules}) != len(rules):
        raise argument_error("ID", "Rule ID must be unique. Found same ID for more than one rule")
    old = [rule for rule in rules if rule.old_form]
    if old and len(old) != len(rules):
        raise _request_error(
            "Base level prefix cannot be used in Lifecycle V2, prefixes are only supported in the Filter."
        )
    for action, prefixes in (
        ("Expiration", _list_sorted_prefixes(rule for rule in old if rule.expires or rule.sweeps_markers)),
        ("Transition", _list_sorted_prefixes(rule for rule in old if rule.moves)),
        ("NoncurrentVersionExpiration", _list_sorted_prefixes(rule for rule in old if rule.noncurrent_days)),
        ("AbortIncompleteMultipartUpload", _list_sorted_prefixes(rule for rule in old if rule.abort_days)),
    ):
        yield
        for shorter, longer in pairwise(prefixes):
            if longer.startswith(shorter):
                raise _request_error(
                    f"Found overlapping prefixes '{shorter}' and '{longer}' for same action type '{action}'"
                )


def _list_sorted_prefixes(rules: Iterable[Rule]) -> list[str]:
    """Returns the rules' prefixes sorted, so that overlapping ones are adjacent."""
    return sorted(rule.filter.prefix or "" for rule in rules)


def _check_filter(criteria: Filter) -> None:
    if len((criteria.prefix or "").encode()) > PREFIX_BYTES_MAX:
        raise _request_error(f"The maximum size of a prefix is {PREFIX_BYTES_MAX}.")
    if len({tag.key for tag in criteria.tags}) != len(criteria.tags):
        raise _request_error("Duplicate Tag Keys are not allowed.")
    for tag in criteria.tags:
        if not 1 <= len(tag.key) <= TAG_KEY_CHARACTERS_MAX:
            raise _request_error(f"A Tag's Key must be a length between 1 and {TAG_KEY_CHARACTERS_MAX}.")
        if len(tag.value) > TAG_VALUE_CHARACTERS_MAX:
            raise _request_error(f"A Tag's Value must be a length between 0 and {TAG_VALUE_CHARACTERS_MAX}.")
    if (
        criteria.larger_than is not None
        and criteria.smaller_than is not None
        and criteria.larger_than >= criteria.smaller_than
    ):
        raise _request_error("'ObjectSizeLessThan' has to be a value greater than 'ObjectSizeGreaterThan'.")


def _check_transitions(moves: Sequence[Move], expiration: When | None, action: str) -> None:
    """Checks that transitions go to cheaper classes at increasing times, all before the expiration."""
    for move in moves:
        if move.storage_class not in CHEAPER:
            raise malformed_xml_error(f"{action} does not specify a valid target storage class")
    if len({move.storage_class for move in moves}) != len(moves):
        raise _request_error(f"'StorageClass' must be different for '{action}' actions in same 'Rule'")
    times = [*(move.when for move in sorted(moves, key=lambda move: CHEAPER.index(move.storage_class)))]
    if expiration is not None:
        times.append(expiration)
    if len({when.days is None for when in times}) > 1:
        raise _request_error("Found mixed 'Date' and 'Days' based Expiration and Transition actions in lifecycle rule")
    for earlier, later in pairwise(times):
        if _get_sort_key(earlier) >= _get_sort_key(later):
            unit = "Date" if earlier.days is None else "Days"
            raise argument_error(
                unit,
                f"'{unit}' must be greater than '{unit}' of the {action} action to a more expensive storage class",
            )


def _get_sort_key(when: When) -> int:
    return when.days if when.days is not None else when.unix_ms or 0
