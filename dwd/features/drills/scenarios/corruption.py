"""Rehearses silent corruption on the devices of a temporary (scratch) node."""

import asyncio
import mmap
from collections.abc import Iterable
from pathlib import Path

from dwd.base.units import KIB
from dwd.features.drills.core.spec import DrillSpec
from dwd.features.drills.drill_run import UNTOUCHED, DrillPlan, DrillRun
from dwd.features.drills.scenarios.probes import BUCKET, Probes, check_redundancy
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.features.drills.scratch.directory import DAEMON_BYTES

OBJECTS, DAMAGED = 12, 6
_SAMPLE = slice(1_000, 1_032)


class Corruption:
    """The scenario that corrupts fragments, and checks that they are found and repaired."""

    async def outline(self, spec: DrillSpec) -> DrillPlan:
        """Returns the drill's plan, which leaves the real cluster untouched."""
        del spec
        does = (
            f"on a scratch node with 3 devices and test objects, one byte is corrupted in each of {DAMAGED} fragments"
        )
        return DrillPlan(scope=(does, UNTOUCHED), scratch_bytes=2 * DAEMON_BYTES)

    async def play(self, drill: DrillRun, scratch: ScratchCluster) -> None:
        """Corrupts fragments on a scratch node, and checks that a scrub finds them and they are repaired."""
        await drill.job.report(blocker="a scratch cluster")
        await scratch.up("--nodes", "1", "--devices", "3")
        await scratch.dwctl("bucket", "create", BUCKET, "--profile", "rs-2-1")
        probes, bucket = Probes(drill, 256 * KIB), scratch.bucket(BUCKET)
        victims = (await probes.write(bucket, OBJECTS))[:DAMAGED]
        await drill.note(f"a scratch node stores {OBJECTS} objects as rs-2-1 on 3 devices")
        drill.start_rto_clock()
        flipped = await asyncio.to_thread(
            _corrupt_samples, scratch.root, [probes.body(number)[_SAMPLE] for number in victims]
        )
        await drill.note(f"{flipped} bytes were corrupted in its volume files", then="a scrub")
        await scratch.dwctl("scrub", "start", "--full-speed", "--yes")
        detected = sum(device["scrub"]["last_found"] for device in (await scratch.dwctl("device", "list"))["devices"])
        drill.check("the scrub finds the damage", detected == flipped == DAMAGED, f"{detected} of {flipped} fragments")
        await drill.note(f"a scrub found {detected} bad fragments")

        async def list_repaired() -> set[str]:
            ledger = await scratch.dwctl("heal", "list", "--state", "done")
            return {repair["key"] for repair in ledger["repairs"] if repair["decoded"]}

        keys = await drill.poll_until("repairs", list_repaired, lambda keys: len(keys) >= detected)
        evidence = f"repaired objects: {', '.join(sorted(keys))}"
        drill.check("the repair history lists exactly the damaged objects", keys == set(map(str, victims)), evidence)
        await drill.note(f"the repair history lists {len(keys)} repairs", then="a verification")
        check_redundancy(drill, await scratch.dwctl("cluster", "verify", "--pages"))
        probes.record_rpo(await probes.verify_objects(bucket, "every object is served"), newest=OBJECTS - 1)
        drill.record_rto("from the corruption until every page was verified again; the scrub was started immediately")
        await drill.note("every page was verified and every object was read")


def _corrupt_samples(root: Path, samples: Iterable[bytes]) -> int:
    """Finds each byte string of `samples` in the node's volume files, and corrupts its first byte there.

    Only the first occurrence is corrupted. Returns the number of corrupted bytes.
    """
    left, flipped = set(samples), 0
    for volume in root.glob("n1/data/devices/*/volumes/*"):
        if not volume.stat().st_size:
            continue
        with volume.open("r+b") as stream, mmap.mmap(stream.fileno(), 0) as mapped:
            for sample in tuple(left):
                if (offset := mapped.find(sample)) >= 0:
                    mapped[offset] ^= 0xFF
                    left.remove(sample)
                    flipped += 1
            mapped.flush()
    return flipped
