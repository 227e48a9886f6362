"""Builds generic webhook requests in dwd's own JSON format. The signature covers the time, to prevent replays.

Each request has these headers. The signature is sent only if the channel has a signing key.

    X-Dwd-Delivery: ID                      the same on every attempt
    X-Dwd-Signature: t=SECONDS,v1=HEX       HEX = HMAC-SHA256(key, SECONDS "." body)

Hazard: receivers parse the JSON body. Fields may be added to it, but never changed or removed.
"""

import base64
import hmac
from urllib.parse import quote

from dwd.base.units import format_instant
from dwd.features.alerting.channels.core.channel import Secrets
from dwd.features.alerting.channels.core.exchange import Request, encode_json
from dwd.features.alerting.channels.core.notification import Notification

VERSION = 1
ALERTS_MAX = 1_000


def build_request(secrets: Secrets, notification: Notification, now_unix_ms: int) -> Request:
    body = encode_json(_build_document(notification))
    headers = {"X-Dwd-Delivery": quote(notification.delivery_id, errors="replace")}
    if secrets.key:
        seconds = now_unix_ms // 1000
        signature = hmac.digest(secrets.key.encode(), b"%d.%b" % (seconds, body), "sha256").hex()
        headers["X-Dwd-Signature"] = f"t={seconds},v1={signature}"
    return Request(url=secrets.url, body=body, headers=headers, confirms=lambda _: True)


def _build_document(notification: Notification) -> dict[str, object]:
    alerts = notification.alerts[:ALERTS_MAX]
    return {
        "version": VERSION,
        "id": notification.delivery_id,
        "action": notification.action.value,
        "dedup_key": notification.dedup_key,
        "cluster": notification.cluster,
        "region": notification.region,
        "time": format_instant(notification.at_unix_ms),
        "severity": notification.severity.name.lower(),
        "title": notification.title,
        "text": notification.text,
        "command": notification.command,
        "runbook": notification.runbook,
        "by": notification.by,
        "labels": dict(notification.labels),
        "alerts": [
            {
                "rule": alert.rule,
                "labels": dict(alert.labels),
                "explanation": alert.explanation,
                "since": format_instant(alert.since_unix_ms) if alert.since_unix_ms else None,
            }
            for alert in alerts
        ],
        "alerts_left_out": notification.alerts_left_out + len(notification.alerts) - len(alerts),
        "attachments": [
            {"name": file.name, "media_type": file.media_type, "base64": base64.b64encode(file.content).decode()}
            for file in notification.attachments
        ],
    }
