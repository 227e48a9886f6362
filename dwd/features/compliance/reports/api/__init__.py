"""The services for compliance controls, reports, evidence, access reviews and incidents."""
