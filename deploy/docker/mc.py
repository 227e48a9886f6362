#!/opt/dwd/bin/python -IS
"""Answers the two commands that health checks for MinIO run in the server's container: `mc ready` and `mc alias set`.

It is not MinIO's client. An alias keeps only its address: keys are neither stored nor checked.
"""

import os
import re
import ssl
import sys
import time
import tomllib
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from urllib.parse import urlsplit

CONFIG = Path("/var/lib/dwd/.server/dwd.toml")
ALIASES = Path("/var/lib/dwd/.mc")
FLAGS = {"--insecure", "--quiet", "-q", "--no-color", "--cluster-read"}
SECONDS = 3


def find_url(alias: str) -> str:
    if url := os.environ.get(f"MC_HOST_{alias}"):
        return re.sub("//.*@", "//", url)
    if (ALIASES / alias).exists():
        return (ALIASES / alias).read_text()
    if alias != "local":
        sys.exit(f"mc: unknown alias {alias}; use `mc ready local`")
    if not CONFIG.exists():
        return "http://localhost:9000"
    config = tomllib.loads(CONFIG.read_text())
    return f"{'https' if 'tls' in config else 'http'}://{os.environ.get('DWD_LISTEN_S3') or config['listen']['s3']}"


def is_ready(url: str) -> bool:
    parts = urlsplit(url)
    host = parts.hostname or "127.0.0.1"
    node = HTTPConnection(host, parts.port, timeout=SECONDS)
    if parts.scheme == "https":
        anybody = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        anybody.check_hostname, anybody.verify_mode = False, ssl.CERT_NONE  # nosemgrep: tls-off - it sends no secret
        node = HTTPSConnection(host, parts.port, timeout=SECONDS, context=anybody)
    try:
        node.request("GET", "/minio/health/cluster")
        return node.getresponse().status == 200
    except (OSError, HTTPException):
        return False
    finally:
        node.close()


def main() -> None:
    match [word.removesuffix("/") for word in sys.argv[1:] if word not in FLAGS]:
        case ["ready", alias]:
            while not is_ready(find_url(alias)):  # MinIO's client waits too, and the health check has the timeout
                time.sleep(0.5)
            sys.stdout.write(f"The cluster '{alias}' is ready\n")
        case ["alias", "set", alias, url, *_] if re.fullmatch(r"[\w-]+", alias):
            if not is_ready(url):
                sys.exit(f"mc: the server of {alias} is not ready")
            ALIASES.mkdir(exist_ok=True)
            (ALIASES / alias).write_text(url)
        case _:
            sys.exit(
                "mc: dwd's image has only `mc ready` and `mc alias set`; run others from an image of MinIO's client"
            )


if __name__ == "__main__":
    try:
        main()
    except (OSError, ValueError) as error:
        sys.exit(f"mc: {error}")
