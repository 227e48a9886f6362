"""Changes of the settings that operators make, and their history."""
