"""The request that each vendor wants for a notification, within its limits and with its markup escaped."""
