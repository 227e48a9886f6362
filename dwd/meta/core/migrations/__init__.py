"""Schema migrations, which take a group's rows from one active version to the next, and back."""
