"""dwctl alert: manages alerts, alert rules, notification channels and silences."""
