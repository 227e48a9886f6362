"""Tells the readiness check of regions what the features have configured, and shows its findings in `dwctl doctor`."""
