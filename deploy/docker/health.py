#!/opt/dwd/bin/python -IS
"""Health check of the image. Exits 0 once the node in this container has started, and otherwise prints the reason.

It runs every few seconds, so it imports nothing from dwd.
"""

import os
import ssl
import sys
import tomllib
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path

CONFIG = Path("/etc/dwd/dwd.toml")
QUICKSTART_CONFIG = Path("/var/lib/dwd/quickstart/dwd.toml")
SERVER_CONFIG = Path("/var/lib/dwd/.server/dwd.toml")
SECONDS = 3


def setting(section: str, key: str) -> str:
    """Reads a setting as the daemon does: the variable first, then the file."""
    config = next((path for path in (SERVER_CONFIG, QUICKSTART_CONFIG) if path.exists()), CONFIG)
    in_file: str = tomllib.loads(config.read_text("utf-8-sig")).get(section, {}).get(key, "")
    return os.environ.get(f"DWD_{section}_{key}".upper(), in_file)


def connection() -> HTTPConnection:
    address = setting("listen", "admin") or ":7490"
    host, _, port = address.rpartition(":")
    if host in {"", "[::]"}:  # Linux treats 0.0.0.0 as this machine
        address = f"127.0.0.1:{port}"
    if not setting("tls", "admin_certificate"):
        return HTTPConnection(address, timeout=SECONDS)
    anybody = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    anybody.check_hostname, anybody.verify_mode = False, ssl.CERT_NONE  # nosemgrep: tls-off - it sends no secret
    return HTTPSConnection(address, timeout=SECONDS, context=anybody)


def main() -> None:
    try:
        node = connection()
        node.request("GET", "/health/started")
        answer = node.getresponse()
        if answer.status != 200:
            sys.exit(answer.read(2_000).decode(errors="replace"))
    except (OSError, HTTPException, ValueError) as error:
        sys.exit(f"the daemon is not responding: {error}")


if __name__ == "__main__":
    main()
