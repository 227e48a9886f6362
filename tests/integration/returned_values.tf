# Extends examples/terraform with resources that take what other calls return.

data "aws_caller_identity" "me" {}
data "aws_canonical_user_id" "me" {}
data "aws_iam_policy" "by_name" { name = "AmazonS3FullAccess" }
data "aws_iam_policy" "by_arn" { arn = aws_iam_policy.write.arn }
data "aws_iam_role" "job" { name = aws_iam_role.job.id }
data "aws_iam_user" "app" { user_name = aws_iam_user.app.id }
data "aws_iam_group" "readers" { group_name = aws_iam_group.readers.id }
data "aws_iam_session_context" "me" { arn = data.aws_caller_identity.me.arn }

resource "aws_s3_bucket" "values" {
  bucket        = "values"
  force_destroy = true
}

resource "aws_s3_bucket_ownership_controls" "values" {
  bucket = aws_s3_bucket.values.id
  rule { object_ownership = "BucketOwnerPreferred" }
}

resource "aws_s3_bucket_acl" "values" {
  bucket                = aws_s3_bucket_ownership_controls.values.bucket
  expected_bucket_owner = data.aws_caller_identity.me.account_id

  access_control_policy {
    owner { id = data.aws_canonical_user_id.me.id }
    grant {
      permission = "READ"
      grantee {
        type = "CanonicalUser"
        id   = aws_iam_user.app.unique_id
      }
    }
  }
}

resource "aws_s3_object" "values" {
  bucket  = aws_s3_bucket_acl.values.bucket
  key     = "page"
  content = "text"
}

resource "aws_s3_bucket_policy" "values" {
  bucket = aws_s3_bucket.values.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Deny"
      Principal = { AWS = [data.aws_caller_identity.me.account_id, data.aws_iam_user.app.arn, data.aws_iam_role.job.arn] }
      Action    = "s3:GetObject"
      Resource  = "${aws_s3_bucket.values.arn}/secret/*"
      Condition = { StringNotLike = { "aws:userid" = ["${aws_iam_role.job.unique_id}:*", data.aws_caller_identity.me.user_id] } }
    }]
  })
}

resource "aws_iam_role" "values" {
  name_prefix           = "Reports"
  path                  = "/ci/"
  force_detach_policies = true
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = ["sts:AssumeRole", "sts:TagSession"]
      Principal = { AWS = [data.aws_iam_session_context.me.issuer_arn, aws_iam_user.app.arn] }
    }]
  })
}

resource "aws_iam_policy_attachment" "values" {
  name       = "values"
  policy_arn = data.aws_iam_policy.by_name.arn
  roles      = [aws_iam_role.values.id]
  groups     = [data.aws_iam_group.readers.group_name]
}
