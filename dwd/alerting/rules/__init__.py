"""The one table of rules. The built-in evaluation, the rules for Prometheus and docs/alerts.md come from it."""
