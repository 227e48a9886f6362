"""What is sent through channels and what their answers mean. Nothing here does I/O."""
