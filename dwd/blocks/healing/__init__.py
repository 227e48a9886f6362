"""Healing: restores every block to the redundancy that its policy requires.

It scans all block rows, queues repairs, rebuilds and moves fragments, and deletes unreferenced ones. Work enters
through `walker`, jobs, and the damage that reads report to `repair_worker`. It writes through `dwd.blocks` and
`dwd.meta`, and serves no client. Each device limits the rate of repairs (`dwd.blocks.devices.pacing`).
"""
