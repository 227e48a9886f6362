"""The code that runs in a gateway worker. It starts in `process`."""
