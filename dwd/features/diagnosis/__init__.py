"""Diagnoses a deployment: what is wrong, what is slow, and what a node is doing.

`core.doctor` runs the checks of `dwctl doctor`, `benchmarks` takes measurements, and `api.bundle_files` dumps stacks.
"""
