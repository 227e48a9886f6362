"""The jobs that drain, undrain, replace and remove nodes, and that drain, retire and scrub devices.

The jobs are defined in `drain`, `replace`, `remove`, `device_drain`, `device_retire` and `scrub`.
"""
