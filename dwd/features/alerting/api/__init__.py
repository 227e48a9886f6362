"""The Alerts and AlertChannels services."""
