"""Finds known vulnerabilities in what dwd depends on: inventory, advisories, verdict and reports."""
