"""Authorizes scans of system tables, and serves the tables that share their data with the admin API."""
