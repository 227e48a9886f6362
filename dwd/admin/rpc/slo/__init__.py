"""The calls about SLOs."""
