"""The refusal log is bounded, and its remedies are safe to paste."""

import shlex
from dataclasses import replace

import pytest

from dwd.api.s3.refused_requests import describe_refusal
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.errors import NotFound
from dwd.features.diagnosis.core.remedies import KeyState, choose_remedy
from dwd.net.middleware.refusal_log import CAUSES_MAX, KEYS_MAX, RefusalLog

RECORD = AccessRecord(request_id="1", method="GET", bucket="a; {key} $(b)")
TARGET = "/b/k?X-Amz-Credential=real%2F20270101"
REFUSAL = describe_refusal(NotFound("objects.no_such_bucket", "none"), 404, TARGET, {"host": "\udc80" * 999}, RECORD, 1)


def test_invented_keys_and_causes_neither_grow_the_log_nor_displace_real_keys() -> None:
    log = RefusalLog()
    log.key_exists = lambda key: key == "real"
    log.add(REFUSAL)
    log.add(REFUSAL)
    for number in range(5_000):
        log.add(replace(REFUSAL, key=f"made{number // 10}", message=str(number)))
    kept = list(log)
    assert (len(kept), kept[0].key, kept[0].count) == (1 + KEYS_MAX * CAUSES_MAX, "real", 2)
    assert [one for batch in iter(log.drain, []) for one in batch] == kept


def test_text_from_a_client_is_cut_and_stays_one_word_of_a_command() -> None:
    assert len(REFUSAL.host.encode()) == 128
    assert shlex.split(choose_remedy(REFUSAL, KeyState()).command)[3] == RECORD.bucket


@pytest.mark.parametrize("message", ["scans/{} has no part 2", "object {!r} is archived"])
def test_cause_names_no_object(message: str) -> None:
    record = replace(RECORD, bucket="scans", key="jane-doe" * 100)
    refusal = describe_refusal(NotFound("objects.no_such_part", message.format(record.key)), 400, "/", {}, record, 1)
    assert refusal.message == message.format("KEY")


def test_command_names_no_unknown_key_because_it_may_be_a_secret() -> None:
    refusal = replace(REFUSAL, code="security.locked_out")
    assert choose_remedy(refusal, KeyState()).command == "dwctl security unlock KEY"
    assert choose_remedy(refusal, KeyState(user="ann")).command == "dwctl security unlock real"
