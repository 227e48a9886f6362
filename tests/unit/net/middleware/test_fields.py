"""No secret and no content of any message of the admin API reaches the trail."""

import json
import re
from typing import Any

import pytest
from google.protobuf import message_factory

from dwd.api.admin.rpc.middleware.calls import effect_of, populate_request
from dwd.api.admin.rpc.middleware.fields import AUDITED, encode_audited_fields
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import AUDITED_FIELDS, METHODS, method_descriptor
from dwd.base.formats.audit.events import Outcome, encode_event
from dwd.base.redaction import SECRET_NAME
from dwd.base.remarks import sanitize_remark
from dwd.features.audit.recording.hook.request_auditor import build_audit_event
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.pb.admin.v1 import alert_channels_pb2, alerts_pb2, jobs_pb2
from dwd.pb.admin.v1.jobs_pb2 import StartJobRequest
from dwd.pb.admin.v1.runbooks_pb2 import RunbookOrder

NAMES = sorted(name.removeprefix(PREFIX) for name in METHODS if name.startswith(PREFIX))
SECRET = re.compile(
    rf"(?!credential$){SECRET_NAME}|identity|^source$|^text$|^metadata$|^environment$|^data$|^chunk$", re.IGNORECASE
)
"""A field named credential holds the id of a key."""


def fill(message: Any, *, hidden: bool = False, depth: int = 0) -> None:
    """Writes "hush" wherever a secret or a content could stand, and "plain" into all other texts."""
    for field in message.DESCRIPTOR.fields:
        secret = hidden or field.GetOptions().debug_redact or bool(SECRET.search(field.name))
        target, word = getattr(message, field.name), "hush" if secret else "plain"
        if field.message_type is not None and field.message_type.GetOptions().map_entry:
            if field.message_type.fields_by_name["value"].type == field.TYPE_STRING:
                target.update({word: word, "password": "hush"})
        elif field.message_type is not None:
            if depth < 4:
                fill(target.add() if field.is_repeated else target, hidden=secret, depth=depth + 1)
        elif field.type in {field.TYPE_STRING, field.TYPE_BYTES}:
            value = word if field.type == field.TYPE_STRING else b"hush"
            target.append(value) if field.is_repeated else setattr(message, field.name, value)


def test_no_record_of_any_method_holds_a_secret() -> None:
    told = 0
    for name in NAMES:
        described = method_descriptor(name)
        message = message_factory.GetMessageClass(described.input_type)()
        fill(message)
        request = Request(door=Interface.GRPC, action=name, effect=Effect.ADMIN, headers={"authorization": "hush"})
        populate_request(request, message)
        body = encode_event(build_audit_event(request, Outcome.OK, 0))
        assert b"hush" not in body, name
        assert b"aHVzaA" not in body, name
        told += b"plain" in body
    assert told > len(NAMES) / 2
    assert not any(map(SECRET.search, AUDITED | AUDITED_FIELDS))


@pytest.mark.parametrize(
    ("message", "target"),
    [
        (alerts_pb2.ChangeAlertsRequest(ids=["a1", "a2"]), "a1 a2"),
        (alerts_pb2.AddSilenceRequest(matchers=["rule=NodeDown"]), "rule=NodeDown"),
        (RunbookOrder(runbook={"name": "disk-full"}), "disk-full"),
    ],
)
def test_target_may_be_a_list_or_a_nested_name(message: Any, target: str) -> None:
    populate_request(request := Request(door=Interface.GRPC, effect=Effect.ADMIN), message)
    assert request.target == target


def test_secret_in_a_harmless_field_is_taken_out() -> None:
    channel = alert_channels_pb2.AddAlertChannelRequest(endpoint="https://ann:hush@host:1/hush?hush", name="token=hush")
    assert json.loads(encode_audited_fields(channel)) == {"name": "token=[redacted]", "endpoint": "https://host:1"}
    job = jobs_pb2.StartJobRequest(kind="bucket.empty", arguments={"bucket": "b"}, force=True)
    assert json.loads(encode_audited_fields(job)) == {
        "kind": "bucket.empty",
        "arguments": {"bucket": "b"},
        "force": True,
    }


def test_secret_that_is_given_as_a_plain_parameter_of_a_runbook_is_not_told() -> None:
    assert "hush" not in encode_audited_fields(RunbookOrder(parameters={"pin": "hush"}))


def test_method_that_sounds_like_a_change_is_recorded() -> None:
    verbs = r"/(Add|Apply|Change|Create|Delete|Disable|Enable|Export|Put|Remove|Revoke|Set|Start)[A-Z]"
    unrecorded = {name for name in NAMES if re.search(verbs, name) and effect_of(name) is Effect.LOOK}
    assert unrecorded == {"Bulk/PutObjects"}  # each of its objects is a request of its own


def test_only_the_known_arguments_of_a_job_are_told() -> None:
    job = jobs_pb2.StartJobRequest(arguments={"bucket": "b", "pw": "hush", "hush": "", "reason": "see token=hush"})
    told = {"bucket": "b", "reason": "see token=[redacted]", "[redacted]": "2 more"}
    assert json.loads(encode_audited_fields(job)) == {"arguments": told}


@pytest.mark.parametrize(
    ("typed", "kept"),
    [
        ("leaked xK9mQ2vLp7RtZw4B today", "leaked [redacted] today"),
        ("the password is hunter2", "the password is [redacted]"),
        ("used password hunter2", "used password [redacted]"),
        ("rotate secret prod-db-2026, password CHG0012345, trade secret 2026-cv-01234", ""),
        ("the secret was leaked! GDPR-Art17-Req42-DeV2, DC1-Row2-Rack3-U4-Bay5, NodeDiskIsFullOnN2", ""),
        ("see token=abc", "see token=[redacted]"),
        ("the password was changed for INC-2031-000417, AuditTrailBehind and CertificateAboutToEnd", ""),
        ("Node-3fa7dffb12ca1ae9 lost Reports/2031/Q1/Sales_EU.csv", ""),
    ],
)
def test_reason_loses_what_looks_like_a_secret(typed: str, kept: str) -> None:
    told = json.loads(encode_audited_fields(StartJobRequest(arguments={"reason": typed})))
    assert told["arguments"]["reason"] == sanitize_remark(typed, "test.reason") == (kept or typed)


def test_key_that_a_stranger_chose_is_cut() -> None:
    assert len(build_audit_event(Request(door=Interface.S3, key="k" * 8_000), Outcome.FAILED, 0).target) == 1_024


def test_fields_that_a_feature_declares_are_recorded() -> None:
    assert "ops" in encode_audited_fields(alert_channels_pb2.OpsGenieOptions(teams=["ops"]))
    assert "5m" in encode_audited_fields(StartJobRequest(arguments={"soak": "5m"}))
