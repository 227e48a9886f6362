"""The probes and self-tests of the checks."""
