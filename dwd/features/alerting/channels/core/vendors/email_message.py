"""Formats a notification as a plain-text e-mail with attachments. The messages of one incident form one thread.

Source: RFC 5322, 3.6.4 (identification fields); RFC 3834 (automatic messages).
"""

import hashlib
import re
from datetime import UTC, datetime
from email.message import EmailMessage
from email.policy import SMTP

from dwd.features.alerting.channels.core import message_text
from dwd.features.alerting.channels.core.channel import Mail
from dwd.features.alerting.channels.core.message_text import fit_text
from dwd.features.alerting.channels.core.notification import Notification

SUBJECT_MAX = 200
BODY_MAX = 256 * 1024
_POLICY = SMTP.clone(cte_type="7bit")


def build_email(mail: Mail, notification: Notification) -> bytes:
    """Returns the message in a 7-bit encoding, which every server accepts."""

    def make_message_id(kind: str, name: str) -> str:
        digest = hashlib.sha256(f"{notification.cluster}/{name}".encode(errors="replace")).hexdigest()
        return f"<dwd.{kind}.{digest[:24]}@{mail.sender.rpartition('@')[2]}>"

    message = EmailMessage(_POLICY)
    message["From"], message["To"] = mail.sender, ", ".join(mail.recipients)
    # "=?" begins an encoded word, which could hide a line break.
    message["Subject"] = fit_text(message_text.headline(notification), SUBJECT_MAX).replace("=?", "= ?")
    message["Date"] = datetime.fromtimestamp(notification.at_unix_ms // 1000, UTC)
    message["Message-ID"] = make_message_id("message", notification.delivery_id)
    message["References"] = make_message_id("incident", notification.dedup_key)
    message["Auto-Submitted"] = "auto-generated"
    command = message_text.suggested_command(notification)
    parts = (
        message_text.headline(notification),
        f"Run:\n    {command}" if command else "",
        message_text.format_details(notification),
        f"-- \n{message_text.format_origin(notification)}\n",
    )
    message.set_content(fit_text("\n\n".join(filter(None, parts)), BODY_MAX))
    for attachment in notification.attachments:
        main, _, sub = attachment.media_type.partition(";")[0].partition("/")
        name = re.sub(r"[^A-Za-z0-9._-]", "_", attachment.name)
        message.add_attachment(attachment.content, maintype=main, subtype=sub, filename=name)
    # Folding would encode a Message-ID with a long domain, so headers get longer lines than the body.
    return message.as_bytes(policy=_POLICY.clone(max_line_length=400))
