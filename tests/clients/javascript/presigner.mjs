// The presigner moves x-amz-* headers into the query, where they must mean the same. Argument: a bucket.
import assert from "node:assert/strict";
import { CopyObjectCommand, PutObjectCommand, S3, UploadPartCommand } from "@aws-sdk/client-s3";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";

const Bucket = process.argv[2];
const s3 = new S3({ forcePathStyle: true });

async function put(command, body) {
  const answer = await fetch(await getSignedUrl(s3, command), { method: "PUT", body });
  assert.equal(answer.status, 200, await answer.text());
  return answer;
}

const read = async (Key) => (await s3.getObject({ Bucket, Key })).Body.transformToString();

await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: "Enabled" } });
await s3.putObjectLockConfiguration({ Bucket, ObjectLockConfiguration: { ObjectLockEnabled: "Enabled" } });
const lock = { ObjectLockMode: "COMPLIANCE", ObjectLockRetainUntilDate: new Date(Date.now() + 3_600_000) };
await put(new PutObjectCommand({ Bucket, Key: "a", Metadata: { said: "a b+c" }, Tagging: "team=red", ...lock }), "text");
const { Metadata, VersionId } = await s3.headObject({ Bucket, Key: "a" });
assert.deepEqual(Metadata, { said: "a b+c" });
assert.deepEqual((await s3.getObjectTagging({ Bucket, Key: "a" })).TagSet, [{ Key: "team", Value: "red" }]);
await assert.rejects(s3.deleteObject({ Bucket, Key: "a", VersionId }), { name: "AccessDenied" });

await put(new CopyObjectCommand({ Bucket, Key: "copy", CopySource: `${Bucket}/a` }));
assert.equal(await read("copy"), "text");

const upload = { Bucket, Key: "parts" };
upload.UploadId = (await s3.createMultipartUpload(upload)).UploadId;
const ETag = (await put(new UploadPartCommand({ ...upload, PartNumber: 1 }), "part")).headers.get("etag");
await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
assert.equal(await read("parts"), "part");
