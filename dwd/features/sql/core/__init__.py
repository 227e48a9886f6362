"""The values that the APIs, the daemon and its query workers share."""
