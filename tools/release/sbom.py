"""Prints the SBOM of the environment that runs it, in CycloneDX.

A release holds neither Python nor the system. An image holds both, so `--system` adds them and the packages of Debian.
"""

import argparse
import json
import platform
import subprocess
import sys
from collections.abc import Iterator

from packageurl import PackageURL

from dwd.features.vulnerabilities.core.sbom import sbom
from dwd.features.vulnerabilities.inventory import list_installed_components
from dwd.runtime.clock import SystemClock

QUERY = ("/usr/bin/dpkg-query", "--show", "--showformat=${db:Status-Status} ${Package} ${Version} ${Architecture}\n")


def system_packages() -> Iterator[dict[str, str]]:
    system = platform.freedesktop_os_release()
    distro = f"{system['ID']}-{system['VERSION_ID']}"
    for line in subprocess.run(QUERY, check=True, capture_output=True, text=True).stdout.splitlines():
        if line.startswith("installed "):
            _, name, version, arch = line.split()
            purl = str(PackageURL("deb", system["ID"], name, version, {"arch": arch, "distro": distro}))
            yield {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--system", action="store_true")
    system = parser.parse_args().system
    document = json.loads(sbom(list_installed_components(system=system), now_unix_ms=SystemClock().unix_ms()))
    if system:
        document["components"] += system_packages()
    json.dump(document, sys.stdout, indent=1)


if __name__ == "__main__":
    main()
