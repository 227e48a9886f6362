"""Defines the alert rules. The built-in evaluation, the Prometheus rules and docs/alerts.md all come from here."""
