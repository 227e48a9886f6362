"""Sets text of any script in a PDF."""
