"""The Security Token Service (STS), which answers on the S3 port."""
