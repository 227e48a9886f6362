"""Two regions whose clusters have one name can be told apart in a channel that they share."""

from dataclasses import replace

from dwd.features.alerting.api.channels import make_test_alert
from dwd.features.alerting.channels.core.message_text import format_origin, headline
from dwd.features.alerting.channels.core.notification import Severity


def test_headline_and_origin_name_the_region_when_there_is_one() -> None:
    alert = make_test_alert(key="k", cluster="prod", region="eu", severity=Severity.CRITICAL, by="ann", now_unix_ms=0)
    assert headline(alert) == "[Critical] prod in eu: Alert channel test"
    assert format_origin(alert).startswith("dwd cluster prod in eu, ")
    assert headline(replace(alert, region="")) == "[Critical] Alert channel test"
