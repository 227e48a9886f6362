# The bucket that main.tf gives access to.

resource "aws_s3_bucket" "reports" {
  bucket = "reports"
  tags   = { team = var.team }
}

resource "aws_s3_bucket_versioning" "reports" {
  bucket = aws_s3_bucket.reports.id

  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_policy" "reports" {
  bucket = aws_s3_bucket.reports.id

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { AWS = [aws_iam_user.app.arn, aws_iam_role.job.arn] }
      Action    = "s3:GetObjectVersion"
      Resource  = local.objects
    }]
  })
}
