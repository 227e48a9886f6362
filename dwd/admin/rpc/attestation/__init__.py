"""The calls about controls, reports, evidence, access reviews and incidents."""
