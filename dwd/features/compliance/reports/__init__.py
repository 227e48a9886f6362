"""Prepares what an assessor asks for: compliance controls, reports, evidence, access reviews and incidents.

The entry points are `core.assessment` (reports), `package_writer` (evidence), `reviews` and `incidents`.
"""
