"""Binds the system tables that a query names, and works out how little of each it needs."""
