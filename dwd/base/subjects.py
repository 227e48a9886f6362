"""Builds event subjects. A subject has the form KIND/NAME, and says what a cluster event is about."""

from dwd.base.ids import hex_id, job_name


def node(name: str) -> str:
    """Returns a node's event subject. It uses the name, so that a removed node's events can still be found."""
    return f"node/{name}"


def device(device_id: int) -> str:
    return f"device/{hex_id(device_id)}"


def group(group_id: int) -> str:
    """Returns the event subject of a Raft group. Group 0 is the control group, which holds cluster-wide state."""
    return f"group/{group_id}"


def job(job_id: int) -> str:
    return f"job/{job_name(job_id)}"


def bucket(name: str) -> str:
    return f"bucket/{name}"


def channel(name: str) -> str:
    return f"channel/{name}"


def setting(name: str) -> str:
    return f"setting/{name}"


def zone(name: str) -> str:
    return f"zone/{name}"


def alert(name: str) -> str:
    return f"alert/{name}"


def view(name: str) -> str:
    return f"view/{name}"


def upgrade(number: int) -> str:
    return f"upgrade/{number}"
