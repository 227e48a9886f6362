"""One process for each device, so that object data bypasses the daemon (docs/design/gateway.md).

`process` runs in that process, and `host`, `device` and `fragments` in the daemon. `server` and `messages` define how
the two communicate.
"""
