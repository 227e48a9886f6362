"""Runs each device in its own process, so that object data bypasses the daemon (docs/s3.md#the-s3-gateway).

The module `process` runs in the device process. `host`, `device` and `fragments` run in the daemon. `server` and
`messages` define how the two sides communicate. `rebuild_dispatcher` passes rebuilds from the daemon to
`rebuild_service` in the device process.
"""
