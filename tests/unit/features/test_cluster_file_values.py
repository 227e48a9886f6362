"""A value in a cluster file is spelled like the argument of its single command, and its errors speak of the file."""

from typing import Any
from unittest.mock import Mock

import pytest
from pydantic import ValidationError

from dwd.api.admin.kinds.declaration import list_kinds
from dwd.api.admin.kinds.handler import InvalidField
from dwd.base.cluster_file.yaml_text import parse_documents
from dwd.features.apply.buckets.handler import BucketHandler
from dwd.features.apply.entries import find_format
from dwd.runtime import lazy

REQUIRED = {
    "keys": {"user": "ann"},
    "backup_policies": {"repo": "main"},
    "backup_repositories": {"location": "/backups"},
    "alert_channels": {"kind": "slack"},
    "siem_sinks": {"kind": "syslog", "endpoint": "tls://127.0.0.1:1"},
    "slos": {"indicator": "latency", "target": 0.9},
}


def parse(section: str, fields: str) -> Any:
    model = next(lazy.load_now(kind.handler).model for kind in list_kinds() if kind.name == section)
    value = next(parse_documents(f"{{{fields}}}", "file"))[0]
    return find_format(model).parse(REQUIRED.get(section, {}) | value, None)


@pytest.mark.parametrize(
    ("section", "typed", "plain"),
    [
        ("buckets", "versioning: Enabled, criticality: HIGH", "versioning: enabled, criticality: high"),
        ("buckets", "profile: RS-4-2, compression: false", "profile: rs-4-2, compression: off"),
        ("buckets", "encryption: Disabled, versioning: true", "encryption: false, versioning: enabled"),
        ("buckets", "object_lock: 'Compliance:7y'", "object_lock: {mode: compliance, years: 7}"),
        ("buckets", "object_lock: {mode: GOVERNANCE, days: 2w}", "object_lock: {mode: governance, days: 14}"),
        ("buckets", "object_lock: on", "object_lock: {}"),
        ("buckets", "replication: {regions: 'US, eu'}", "replication: {regions: [eu, us]}"),
        ("buckets", "replication: {regions: all, rpo_seconds: 5m}", "replication: {rpo_seconds: 300}"),
        ("buckets", "replication: {strategy: KEEP_ALL}", "replication: {strategy: keep-all}"),
        ("buckets", "lifecycle: {Rules: [{Status: enabled}]}", "lifecycle: {Rules: [{Status: Enabled}]}"),
        ("keys", "expires: 2040-01-02", "expires: '2040-01-02T00:00:00Z'"),
        ("keys", "expires: 20400102", "expires: '2040-01-02T00:00:00Z'"),
        ("keys", "expires: '2040-01-02 03:04 UTC', user: 7", "expires: '2040-01-02T03:04:00Z', user: '7'"),
        ("backup_policies", "bytes_per_second: 8Mbit/s, schedule: off", "bytes_per_second: 1000000"),
        ("backup_policies", "hold_bytes: auto, archive_interval_seconds: auto", "archive_interval_seconds: 0"),
        ("backup_policies", "keep_point_in_time_days: 1w", "keep_point_in_time_days: 7"),
        ("backup_repositories", "lock_days: 30d", "lock_days: 30"),
        ("drills", "schedule: Daily", "schedule: daily"),
        ("alert_channels", "kind: Slack, severities: 'info,critical'", "severities: [critical, info]"),
        ("alert_channels", "opsgenie: {priorities: {Info: p5}}", "opsgenie: {priorities: {info: P5}}"),
        ("alert_rules", "severity: Warning", "severity: warning"),
        ("siem_sinks", "kind: Syslog, message_bytes_max: 8KiB", "message_bytes_max: 8192"),
        ("slos", "bound_seconds: 250ms", "bound_seconds: 0.25"),
    ],
)
def test_value_is_read_like_an_argument(section: str, typed: str, plain: str) -> None:
    assert parse(section, typed) == parse(section, plain)


def test_free_text_keeps_its_spelling() -> None:
    bucket = parse("buckets", "tags: {State: Enabled}, policy: {Id: On, Limit: 7}")
    assert (bucket.tags, bucket.policy) == ({"State": "Enabled"}, {"Id": "On", "Limit": 7})


@pytest.mark.parametrize(
    ("section", "typed", "expected"),
    [
        ("keys", "expires: 90d", "relative time"),
        ("keys", "expires: 01/02/2040", "expected a time"),
        ("backup_policies", "keep_last: true", "expected a number"),
        ("backup_policies", "bytes_per_second: 50Mb/s", "ambiguous"),
        ("buckets", "object_lock: false", "cannot be turned off"),
    ],
)
def test_unclear_value_is_refused(section: str, typed: str, expected: str) -> None:
    with pytest.raises(ValidationError, match=expected):
        parse(section, typed)


@pytest.mark.parametrize(
    ("typed", "place", "expected"),
    [
        ("lifecycle: {Rules: [{Status: Enabled, Expiration: {Days: 1}}]}", "lifecycle.Rules.0", "one Filter or Prefix"),
        ("cors: {CORSRules: [{AllowedOrigins: [], AllowedMethods: []}]}", "cors.CORSRules.0", "Allowed"),
        ('tags: {a: "\\x01"}', "tags", "control character"),
        ("notifications: [{id: a, remote: hook, events: []}]", "notifications", "(?i)event"),
    ],
)
def test_error_names_the_rule_and_not_xml(typed: str, place: str, expected: str) -> None:
    with pytest.raises(InvalidField, match=expected) as raised:
        BucketHandler(Mock()).normalize("photos", parse("buckets", typed), None)
    assert raised.value.field_name == place
    assert "XML" not in raised.value.message
