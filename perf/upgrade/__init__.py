"""Upgrades between real wheels on real daemons, as the tour, the benchmark and the campaign carry them out."""
