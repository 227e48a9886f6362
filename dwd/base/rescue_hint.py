"""Says how to get an operator's certificate after a quorum loss. Messages that advise a recovery include this text."""

CONFIG_OPTION = "--config /etc/dwd/dwd.toml"
"""Where the packages, the image and docs/install.md keep a node's settings. `dwd` does not look there itself."""
ISSUE_COMMAND = f"dwd operator-issue rescue --role admin --out rescue {CONFIG_OPTION}"
USE_COMMAND = "dwctl context use rescue"
WITHOUT_KEY = f"if the operator's key is lost too, first run `{ISSUE_COMMAND}` as root on a surviving node"
