"""Runs nginx for a test."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from dwd.runtime.processes import listening_ports
from tests.support.daemons.harness import until

NGINX = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")


@contextmanager
def running_nginx(root: Path, site: str, port: int) -> Iterator[None]:
    """Serves the directives in `site`, with its files in `root`. Yields once it listens on `port`."""
    paths = "".join(f"{kind}_temp_path {root}/nginx;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (config := root / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {root}/nginx.pid; events {{}} http {{ access_log off; {paths}\n{site} }}"
    )
    with subprocess.Popen([str(NGINX), "-e", "stderr", "-c", config]) as process:
        try:
            until("nginx listens", lambda: port in (listening_ports(process.pid) or ()))
            yield
        finally:
            process.terminate()
