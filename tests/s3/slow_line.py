"""Copies files with a client at its defaults, to a node behind a line of 1 Mbit/s and back.

unshare --net python -m tests.s3.slow_line aws|rclone DIRECTORY MIB...
"""

import filecmp
import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from dwd.base.units import MIB
from dwd.runtime.clock import SystemClock
from tests.partitions.hosts import Host, make_bridge
from tests.s3.clients import program
from tests.support.daemons.harness import until

SHAPE = ("root", "tbf", "rate", "1mbit", "burst", "16k", "latency", "400ms")
RESENT_SHARE_MAX = 0.1
"""Packet headers add less than this. A client that had to send a file or a part again adds more."""


def start_node(root: Path, stack: ExitStack) -> Host:
    assert not subprocess.check_output(["ip", "route"]), "run this under `unshare --net`"
    make_bridge()
    host = Host(root, "n1", "10.77.1.1", stack)
    host.init()
    host.start()
    until("the node serves", lambda: host.passes("ready"), seconds=120)
    subprocess.run(["tc", "qdisc", "add", "dev", "v-n1", *SHAPE], check=True)
    subprocess.run(
        ["nsenter", "-n", "-t", str(host.process.pid), "tc", "qdisc", "add", "dev", "eth0", *SHAPE], check=True
    )
    return host


def client_environment(host: Host) -> dict[str, str]:
    s3 = host.s3_settings()
    remote = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": f"http://{host.s3}", "REGION": s3["region"]}
    keys = {"ACCESS_KEY_ID": s3["access_key"], "SECRET_ACCESS_KEY": s3["secret_key"]}
    return {
        "PATH": os.environ["PATH"],
        "HOME": str(host.root),
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_DEFAULT_REGION": s3["region"],
        "RCLONE_CONFIG": os.devnull,
        **{f"AWS_{name}": value for name, value in keys.items()},
        **{f"RCLONE_CONFIG_DWD_{name}": value for name, value in (remote | keys).items()},
    }


def count_sent_bytes() -> int:
    (line,) = (line for line in Path("/proc/net/dev").read_text().splitlines() if "v-n1:" in line)
    return int(line.partition(":")[2].split()[8])


def copy_up_and_down(client: str, root: Path, sizes_mib: list[int]) -> None:
    source, target = root / "source", root / "target"
    source.mkdir(parents=True)
    for number, size in enumerate(sizes_mib):
        (source / str(number)).write_bytes(os.urandom(size * MIB))
    with ExitStack() as stack:
        host = start_node(root, stack)
        environment = client_environment(host)
        if client == "aws":
            command, bucket = [program("aws"), "--endpoint-url", f"http://{host.s3}", "s3"], "s3://slow"
            create, copy = "mb", ["cp", "--recursive", "--only-show-errors"]
        else:
            command, bucket, create, copy = [program("rclone")], "dwd:slow", "mkdir", ["copy"]
        subprocess.run([*command, create, bucket], env=environment, check=True, timeout=120)
        for direction, ends in {"up": (source, bucket), "down": (bucket, target)}.items():
            began, sent_before = SystemClock().monotonic(), count_sent_bytes()
            subprocess.run([*command, *copy, *ends], env=environment, check=True, timeout=60 + 20 * sum(sizes_mib))
            sent_mib = (count_sent_bytes() - sent_before) / MIB
            print(  # noqa: T201
                f"{client} {direction}: {SystemClock().monotonic() - began:.0f} s, sent {sent_mib:.1f} MiB", flush=True
            )
            assert sent_mib < sum(sizes_mib) * (1 + RESENT_SHARE_MAX)
    assert all(filecmp.cmp(file, target / file.name, shallow=False) for file in source.iterdir())


if __name__ == "__main__":
    copy_up_and_down(sys.argv[1], Path(sys.argv[2]), [int(size) for size in sys.argv[3:]])
