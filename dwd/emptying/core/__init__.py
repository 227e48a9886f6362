"""What a job that empties is asked for and how far it is, without I/O."""
