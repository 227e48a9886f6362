"""The values that doors, the daemon and its query workers share."""
