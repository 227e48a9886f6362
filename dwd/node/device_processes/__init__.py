"""One process for each device, so that the bytes of objects do not pass the daemon's event loop (ADR 0063).

`process` runs in that process, and `host`, `device` and `fragments` in the daemon. `server` and `messages` define how
the two communicate.
"""
