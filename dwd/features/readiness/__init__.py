"""Supplies the features' configuration to the failover readiness check, and shows its findings in `dwctl doctor`."""
