"""Prepares what an assessor asks for: controls, reports, evidence, access reviews and incidents."""
