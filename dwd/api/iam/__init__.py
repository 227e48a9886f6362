"""The AWS IAM API, which answers on the S3 port and manages the same users and policies as dwctl."""
