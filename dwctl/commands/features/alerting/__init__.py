"""dwctl alert: alerts, rules, notification channels and silences."""
