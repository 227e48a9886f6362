"""One trial of one input member: a valid request of its operation, which a probe varies."""

from dataclasses import dataclass
from functools import cached_property
from typing import Any

from botocore import xform_name
from botocore.exceptions import ClientError

from tests.s3.members.examples import EXAMPLES
from tests.s3.members.model import input_of, values_at

BODY = b"0123456789"
WRITES = "PutObject|CopyObject|CreateMultipartUpload"
COPIES = "CopyObject|UploadPartCopy"


@dataclass
class Trial:
    """The bucket has versions, locks and ACLs, and serves one operation. The key is this trial's own."""

    s3: Any
    operation: str
    member: str
    bucket: str
    key: str
    was_sent: bool = False

    @property
    def path(self) -> list[str]:
        return self.member.split(".")

    @property
    def at(self) -> dict[str, str]:
        return {"Bucket": self.bucket, "Key": self.key}

    @property
    def target(self) -> dict[str, str]:
        """The bucket and the key, as far as the operation takes them."""
        if self.operation == "CreateBucket":
            return {"Bucket": self.key}
        return {name: value for name, value in self.at.items() if name in input_of(self.operation).members}

    @cached_property
    def valid(self) -> dict[str, Any]:
        """The parameters of a request that succeeds. Makes the object or the upload that it needs."""
        members = input_of(self.operation).members
        made: dict[str, Any] = self.target | EXAMPLES.get(self.operation, [{}])[0]
        if "Body" in members:
            made["Body"] = BODY
        if "CopySource" in members:
            made["CopySource"] = f"{self.bucket}/source"
        if "UploadId" in members:
            made |= self.upload()
        if "VersionId" in members:
            self.put()
        return made

    def put(self, **more: Any) -> Any:
        return self.s3.put_object(**self.at | {"Body": BODY, "StorageClass": "GLACIER"} | more)

    def head(self, **more: Any) -> Any:
        return self.s3.head_object(**self.at | more)

    def upload(self, **more: Any) -> dict[str, Any]:
        """Begins an upload, and returns the parameters by which the operation uses it."""
        made = {"UploadId": self.s3.create_multipart_upload(**self.at, **more)["UploadId"]}
        if self.operation == "CompleteMultipartUpload":
            return made | {"MultipartUpload": {"Parts": [self.part(**made, **more)]}}
        return made | ({"PartNumber": 1} if self.operation.startswith("UploadPart") else {})

    def part(self, number: int = 1, **more: Any) -> dict[str, Any]:
        answer = self.s3.upload_part(**self.at | {"PartNumber": number, "Body": BODY} | more)
        return {"PartNumber": number} | {name: answer[name] for name in answer if name.startswith(("ETag", "Checksum"))}

    def send(self, value: Any = None, /, **more: Any) -> Any:
        """Sends the valid request with `value` for the member. A parameter that is None is left out."""
        said = self.valid | more | ({} if value is None else {self.path[0]: value})
        said = {name: one for name, one in said.items() if one is not None}
        self.was_sent |= bool(values_at(said, self.path))
        return getattr(self.s3, xform_name(self.operation))(**said)

    def code(self, value: Any = None, /, **more: Any) -> str:
        """Returns the error code of `send`, or "ok". The code of a HEAD is its status."""
        _ = self.valid  # a failure to prepare is no answer to the request
        try:
            self.send(value, **more)
        except ClientError as error:
            return str(error.response["Error"]["Code"])
        return "ok"

    def write(self, value: Any = None, /, **more: Any) -> Any:
        """Sends as `send` does, and completes the upload that this may begin."""
        answer = self.send(value, **more)
        if self.operation == "CreateMultipartUpload":
            upload = {"UploadId": answer["UploadId"]} | {name: more[name] for name in more if "SSECustomer" in name}
            self.s3.complete_multipart_upload(**self.at, **upload, MultipartUpload={"Parts": [self.part(**upload)]})
        return answer
