"""Records: small named values that the control group stores for other packages without interpreting them."""
