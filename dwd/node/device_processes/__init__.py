"""One process for each device, so that object data bypasses the daemon (docs/design/gateway.md).

`process` runs in that process, and `host`, `device` and `fragments` in the daemon. `server` and `messages` define how
the two communicate. `rebuild_dispatcher` passes rebuilds from the daemon to `rebuild_service` in the process.
"""
