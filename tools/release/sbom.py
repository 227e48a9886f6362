"""Prints the SBOM of the environment that runs it, in CycloneDX. Python and the system are not part of a release."""

from __future__ import annotations

import sys

from dwd.advisories.core.sbom import sbom
from dwd.advisories.inventory import installed
from dwd.runtime.clock import SystemClock

if __name__ == "__main__":
    sys.stdout.buffer.write(sbom(installed(system=False), now_unix_ms=SystemClock().unix_ms()))
