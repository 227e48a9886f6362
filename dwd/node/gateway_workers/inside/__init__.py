"""What runs in the process of a gateway worker."""
