"""Builds the admin service for bucket configuration, which needs the S3 API's parsers."""

from dwd.api.admin.context import OPERATOR, AdminContext
from dwd.api.s3.rpc.bucket_configuration import BucketConfigurationServicer


def servicer(context: AdminContext) -> BucketConfigurationServicer:
    return BucketConfigurationServicer(context.objects, OPERATOR, context.deadline)
