"""Devices: this node's disks and the fragments stored on them.

It stores fragments in indexed volumes, verifies them on every read, scrubs them, and reserves free space. Requests
enter through `service.LocalFragments`, which implements `fragments.NodeFragments`. I/O uses `dwd.runtime.files`.
This package knows neither objects nor where blocks are placed in the cluster.
"""
