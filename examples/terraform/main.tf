# A user, a group and a role for the bucket reports. See docs/access.md#manage-users-with-terraform-ansible-or-the-aws-cli.

variable "endpoint" {
  default = "http://127.0.0.1:7480"
}

variable "team" {
  default = "finance"
}

provider "aws" {
  region                  = "us-east-1"
  skip_metadata_api_check = true
  s3_use_path_style       = true

  # With an account ID, the provider would read bucket tags through S3 Control, which dwd does not offer.
  skip_credentials_validation = true
  skip_requesting_account_id  = true

  endpoints {
    iam       = var.endpoint
    s3        = var.endpoint
    s3control = var.endpoint
    sts       = var.endpoint
  }
}

locals {
  objects = "arn:aws:s3:::reports/${var.team}/*"
  write   = jsonencode({ Version = "2012-10-17", Statement = [{ Effect = "Allow", Action = "s3:PutObject", Resource = local.objects }] })
  keep    = jsonencode({ Version = "2012-10-17", Statement = [{ Effect = "Deny", Action = "s3:Delete*", Resource = local.objects }] })
}

resource "aws_iam_policy" "write" {
  name        = "ReportsWrite"
  path        = "/apps/"
  description = "Uploads reports"
  policy      = local.write
  tags        = { team = var.team }
}

resource "aws_iam_user" "app" {
  name          = "ReportsApp"
  path          = "/apps/"
  force_destroy = true
  tags          = { team = var.team }
}

resource "aws_iam_access_key" "app" {
  user = aws_iam_user.app.name
}

resource "aws_iam_user_policy" "keep" {
  user   = aws_iam_user.app.name
  policy = local.keep
}

resource "aws_iam_user_policy_attachment" "write" {
  user       = aws_iam_user.app.name
  policy_arn = aws_iam_policy.write.arn
}

resource "aws_iam_group" "readers" {
  name = "ReportsReaders"
}

resource "aws_iam_group_policy" "keep" {
  group  = aws_iam_group.readers.name
  policy = local.keep
}

resource "aws_iam_group_policy_attachment" "read" {
  group      = aws_iam_group.readers.name
  policy_arn = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
}

resource "aws_iam_user_group_membership" "app" {
  user   = aws_iam_user.app.name
  groups = [aws_iam_group.readers.name]
}

resource "aws_iam_role" "job" {
  name        = "ReportsJob"
  description = "The nightly job of ${var.team}"
  tags        = { team = var.team }

  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { AWS = aws_iam_user.app.arn } }]
  })
}

resource "aws_iam_role_policy" "keep" {
  role   = aws_iam_role.job.name
  policy = local.keep
}

resource "aws_iam_role_policy_attachment" "write" {
  role       = aws_iam_role.job.name
  policy_arn = aws_iam_policy.write.arn
}
