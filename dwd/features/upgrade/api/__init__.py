"""Implements the gRPC admin services "Upgrades" and "RegionUpgrades"."""
