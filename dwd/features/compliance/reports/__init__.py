"""Prepares what an assessor asks for: compliance controls, reports, evidence, access reviews and incidents.

Calls enter at `core.assessment` (reports), `package_writer` (evidence), `reviews` and `incidents`.
"""
