"""Every channel that goes by HTTP, against a server that plays its vendor."""

import base64
import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.features.alerting.api.channels import try_channel
from dwd.features.alerting.channels.core.channel import OpsGenieOptions
from dwd.features.alerting.channels.core.notification import Action, Delivered, Refused, Retry
from dwd.features.alerting.channels.sender import deliver
from dwd.features.alerting.core.rule import Severity
from tests.support.fakes.manual_clock import EPOCH_MS, ManualClock
from tests.support.fakes.vendors import (
    RETRY_AFTER_SECONDS,
    Discord,
    Fault,
    Hook,
    JiraServiceManagement,
    OpsGenie,
    PagerDuty,
    Slack,
    Teams,
    Vendor,
    bytewise_answers,
)
from tests.support.s3.certificate import self_signed
from tests.unit.features.alerting.channels.samples import (
    ACKNOWLEDGED,
    DOWN,
    PATIENT_SECONDS,
    PDF,
    REPORT,
    RESOLVED,
    channel_to,
    filled,
    send,
)

MARKUP = "<!channel> @everyone [a](https://evil.example) <img src=x> ``` &lt;"


@pytest.fixture(params=[PagerDuty, OpsGenie, Slack, Teams, Discord, Hook])
def vendor(request: pytest.FixtureRequest) -> Iterator[Vendor]:
    with request.param() as made:
        yield made


async def test_every_action_fits_the_vendors_schema(vendor: Vendor) -> None:
    outcomes = [await send(vendor, one) for one in (DOWN, ACKNOWLEDGED, RESOLVED, REPORT)]
    assert (outcomes, vendor.invalid) == ([Delivered()] * 4, [])
    runbook = "docs/alerts.md" if isinstance(vendor, Hook) else "dwctl help alerts.md"
    for words in ("Node n2 is down", "dwctl why n2", "silent for 9 s", runbook):
        assert words in json.dumps(vendor.taken[0])
    assert PDF.name in json.dumps(vendor.taken[3])


@pytest.mark.parametrize("character", ['"', "<", "😀", "a\n", "\ud800\0"])
async def test_limits_are_kept_when_every_text_is_huge(vendor: Vendor, character: str) -> None:
    huge = filled(character * 16_000 + "z") if vendor.kind != "webhook" else filled(character)
    outcomes = [await send(vendor, one) for one in (huge, replace(huge, action=Action.ACKNOWLEDGE))]
    assert (outcomes, vendor.invalid) == ([Delivered()] * 2, [])


async def test_storm_is_one_message_that_counts_its_alerts(vendor: Vendor) -> None:
    assert await send(vendor, replace(DOWN, alerts=DOWN.alerts * 50, alerts_left_out=950)) == Delivered()
    assert ('"alerts_left_out": 950' if vendor.kind == "webhook" else "1000 alerts") in json.dumps(vendor.taken)


@pytest.mark.parametrize(
    ("fault", "outcome"),
    [
        (Fault.TOO_MANY, Retry(reason="the server returned 429", after_seconds=RETRY_AFTER_SECONDS)),
        (Fault.SERVER_ERROR, Retry(reason="the server returned 500")),
        (Fault.ENDLESS_ERROR, Retry(reason="the server returned 500")),
        (Fault.GARBAGE, Retry(reason="the response is invalid")),
    ],
)
async def test_passing_fault_asks_for_another_attempt(vendor: Vendor, fault: Fault, outcome: Retry) -> None:
    vendor.fail(fault)
    assert await send(vendor, DOWN) == outcome
    assert (len(vendor.calls), vendor.taken) == (1, [])


async def test_reset_and_silence_ask_for_another_attempt(vendor: Vendor) -> None:
    vendor.fail(Fault.RESET, Fault.SILENCE)
    reset = await send(vendor, DOWN)
    assert isinstance(reset, Retry)
    assert reset.reason.startswith("the connection")
    assert await send(vendor, DOWN, seconds=0.02) == Retry(reason="no response within 0.02 s")


@pytest.mark.parametrize("page", [Fault.LOGIN_PAGE, Fault.CHALLENGE_PAGE])
async def test_page_of_a_proxy_is_not_taken_for_a_delivery(vendor: Vendor, page: Fault) -> None:
    vendor.fail(page)
    any_2xx_will_do = vendor.kind == "webhook"
    assert isinstance(await send(vendor, DOWN), Delivered if any_2xx_will_do else Retry)


async def test_endless_body_of_a_success_is_not_read_to_its_end(vendor: Vendor) -> None:
    vendor.fail(Fault.ENDLESS_SUCCESS)
    confirms_in_the_body = vendor.kind not in {"teams", "webhook"}
    assert isinstance(await send(vendor, DOWN), Retry if confirms_in_the_body else Delivered)


async def test_redirect_is_refused_and_not_followed(vendor: Vendor) -> None:
    vendor.fail(Fault.REDIRECT)
    outcome = await send(vendor, DOWN)
    assert isinstance(outcome, Refused)
    assert "redirect" in outcome.reason
    assert len(vendor.calls) == 1


@pytest.mark.parametrize("networks", [(), ("10.0.0.0/8",)])
async def test_private_address_is_not_called_unless_allowed(vendor: Vendor, networks: tuple[str, ...]) -> None:
    outcome = await send(vendor, DOWN, networks=networks)
    assert isinstance(outcome, Refused)
    assert "--allow-network" in outcome.hint
    assert vendor.calls == []


async def test_wrong_and_revoked_secrets_are_refused_and_not_repeated(vendor: Vendor) -> None:
    channel, secrets = channel_to(vendor)
    wrong = replace(secrets, url=secrets.url and secrets.url + "x", key=secrets.key and secrets.key[:-1] + "x")
    outcomes = [await deliver(channel, wrong, DOWN, clock=ManualClock(), seconds=PATIENT_SECONDS)]
    vendor.revoke()
    outcomes.append(await send(vendor, DOWN))
    assert [type(one) for one in outcomes] == [Refused, Refused]
    assert "secret" not in repr(outcomes).lower()
    assert not vendor.key or vendor.key not in repr(outcomes[1])


@pytest.mark.parametrize("kind", [PagerDuty, OpsGenie])
@pytest.mark.parametrize("key", ["dwd-7-a1", "rule/a b?c#d", "k" * 600])
async def test_repeats_make_one_incident_that_is_acknowledged_and_resolved(kind: type[Vendor], key: str) -> None:
    with kind() as vendor:
        vendor.fail(Fault.LOST_ANSWER)
        states = []
        for one in (DOWN, DOWN, ACKNOWLEDGED, RESOLVED):
            await send(vendor, replace(one, dedup_key=key))
            states.append([incident.state for incident in vendor.incidents])
        await send(vendor, replace(DOWN, dedup_key=key + "2"))
    assert states == [["triggered"], ["triggered"], ["acknowledged"], ["resolved"]]
    assert vendor.incidents[0].details["command"] == "dwctl why n2"
    assert vendor.incidents[0].dedup_key != vendor.incidents[1].dedup_key


async def test_report_pages_nobody_at_pagerduty() -> None:
    with PagerDuty() as vendor:
        await send(vendor, REPORT)
    assert (vendor.calls[0].path, vendor.incidents) == ("/v2/change/enqueue", [])


async def test_opsgenie_gets_responders_tags_and_priorities() -> None:
    genie = OpsGenieOptions(teams=("storage",), schedules=("nights",), tags=("prod",), priorities={"warning": "P2"})
    with OpsGenie() as vendor:
        for severity in Severity:
            await send(vendor, replace(DOWN, severity=severity), genie=genie)
    assert [one["priority"] for one in vendor.taken] == ["P5", "P2", "P1"]
    assert vendor.taken[0]["responders"] == [
        {"type": "team", "name": "storage"},
        {"type": "schedule", "name": "nights"},
    ]
    assert vendor.taken[0]["tags"] == ["prod", "dwd", "node:n2"]


async def test_markup_in_names_stays_text() -> None:
    with Slack() as slack, Discord() as discord, OpsGenie() as genie:
        for vendor in (slack, discord, genie):
            assert await send(vendor, filled(MARKUP)) == Delivered()
    assert "<" not in json.dumps([slack.taken, genie.taken])
    assert '"type": "mrkdwn"' not in json.dumps(slack.taken)
    embed = discord.taken[0]["embeds"][0]
    escaped = r"\<!channel\> \@everyone \[a\](https://evil.example) \<img src=x\> \`\`\` &lt;"
    assert (embed["title"], embed["fields"][0]["value"]) == (f"\\[Critical\\] {escaped}", escaped)
    assert discord.taken[0]["allowed_mentions"] == {"parse": []}


async def test_webhook_is_signed_with_the_time_and_carries_files() -> None:
    with Hook() as hook:
        await send(hook, REPORT)
    headers = hook.calls[0].headers
    assert headers["x-dwd-signature"].startswith(f"t={EPOCH_MS // 1000},v1=")
    assert headers["x-dwd-delivery"] == hook.taken[0]["id"] == "d4"
    assert base64.b64decode(hook.taken[0]["attachments"][0]["base64"]) == PDF.content


async def test_certificate_must_come_from_a_trusted_authority(tmp_path: Path) -> None:
    certificate, key = self_signed(tmp_path)
    with Slack((certificate, key)) as slack:
        outcome = await send(slack, DOWN)
        assert isinstance(outcome, Retry)
        assert "certificate is not trusted" in outcome.reason
        assert await send(slack, DOWN, authority=certificate.read_bytes()) == Delivered()
    assert len(slack.calls) == 1


@pytest.mark.parametrize("ending", ["", "/", "/v2/alerts"])
async def test_alerts_reach_the_successor_of_opsgenie_below_its_path(ending: str) -> None:
    with JiraServiceManagement() as vendor:
        vendor.endpoint += vendor.base + ending
        assert [await send(vendor, one) for one in (DOWN, ACKNOWLEDGED, RESOLVED)] == [Delivered()] * 3
    assert [one.state for one in vendor.incidents] == ["resolved"]


async def test_trial_fails_when_only_the_heartbeat_is_refused() -> None:
    with JiraServiceManagement() as vendor:
        vendor.endpoint += vendor.base
        channel, secrets = channel_to(vendor, genie=OpsGenieOptions(heartbeat="dwd"))
        outcome = await try_channel(channel, secrets, DOWN, leave_open=False, clock=ManualClock())
    assert isinstance(outcome, Refused)
    assert "the heartbeat ping failed: the server returned 404" in outcome.reason


async def test_confirmation_counts_when_it_arrives_in_pieces(vendor: Vendor) -> None:
    with bytewise_answers():
        assert await send(vendor, DOWN) == Delivered()
