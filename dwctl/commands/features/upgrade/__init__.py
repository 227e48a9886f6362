"""Commands that plan, run and roll back upgrades."""
