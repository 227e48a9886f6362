"""Upgrades a federation one region at a time. While a region is upgraded, the other regions serve its clients."""
