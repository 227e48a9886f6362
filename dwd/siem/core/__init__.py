"""What sinks are, what they are sent, and what their answers mean."""
