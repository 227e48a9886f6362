"""The DataClasses service."""
