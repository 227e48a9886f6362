"""The rules of compliance checks, grants and baselines, without I/O."""
