"""Diagnoses a deployment: what is wrong, what is slow, and what a node is doing.

The checks of `dwctl doctor` enter in `core.doctor`, measurements in `benchmarks`, and stack dumps in `stacks`.
"""
