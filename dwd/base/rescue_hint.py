"""Says how to get an operator's certificate after a quorum loss. Messages that advise a recovery include this text."""

from __future__ import annotations

ISSUE_COMMAND = "dwd operator-issue rescue --role admin --out rescue"
WITHOUT_KEY = f"if the operator's key is lost too, first run `{ISSUE_COMMAND}` as root on a surviving node"
