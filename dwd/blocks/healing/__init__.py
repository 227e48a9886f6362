"""Healing: restores every block to the redundancy that its policy requires.

This package scans the blocks' metadata rows, queues repairs, rebuilds and moves fragments, and deletes unreferenced
fragments. Its work comes from the scans in `walker`, from jobs, and from the damage that reads report to
`repair_worker`. It writes through `dwd.blocks` and `dwd.meta`, and serves no client requests. Each device limits the
rate of repairs (`dwd.blocks.devices.pacing`).
"""
