"""Upgrades a federation region by region, while the clients of each are served by the others."""
