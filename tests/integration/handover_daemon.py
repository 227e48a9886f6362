"""The daemon, which causes a fault when its control group reaches a given step of a vote's handover.

    python handover_daemon.py FOLDER run --config FILE

The file FOLDER/fault holds a JSON object with the `step`, and the processes to `kill`. With none, the file FOLDER/cut
is created instead, and no Raft message is received while it exists. The first file is removed as the fault is caused.
"""

import json
import os
import signal
import sys
from pathlib import Path

from dwd.base.ids import CONTROL_GROUP
from dwd.node.cli import main
from dwd.raft.core.node import Node
from dwd.raft.host.replica import Replica
from tests.support.raft.handover_steps import find_step


def arm(fault, cut):
    take_effects, receive = Node.take_effects, Replica.receive

    def take_effects_and_fail(core):
        step = find_step(core._state) if core._state.group == CONTROL_GROUP else None
        if step and fault.exists() and (planned := json.loads(fault.read_text()))["step"] == step:
            fault.unlink()
            for pid in sorted(planned["kill"], key=lambda pid: pid == os.getpid()):
                os.kill(pid, signal.SIGKILL)
            if not planned["kill"]:
                cut.touch()
        return take_effects(core)

    Node.take_effects = take_effects_and_fail
    Replica.receive = lambda *arguments: None if cut.exists() else receive(*arguments)


if __name__ == "__main__":
    folder = Path(sys.argv.pop(1))
    arm(folder / "fault", folder / "cut")
    main()
