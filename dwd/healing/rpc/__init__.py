"""What nodes ask of each other in order to heal blocks."""
