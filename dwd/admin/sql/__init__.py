"""Connects SQL to the admin API's roles and scopes, and to other nodes."""
