"""The Upgrades service."""
