"""aiobotocore: many requests of one client at once."""

import asyncio

from aiobotocore.session import get_session

from tests.clients.cluster import S3

OBJECTS = 60


def test_many_requests_at_once(s3: S3, bucket: str) -> None:
    asyncio.run(_write_and_read(s3, bucket))


async def _write_and_read(s3: S3, bucket: str) -> None:
    async with get_session().create_client(
        "s3",
        endpoint_url=s3.endpoint,
        region_name=s3.region,
        aws_access_key_id=s3.access_key,
        aws_secret_access_key=s3.secret_key,
    ) as client:

        async def there_and_back(number: int) -> bytes:
            body = str(number).encode() * 20_000
            await client.put_object(Bucket=bucket, Key=f"{number:03}", Body=body)
            found = await client.get_object(Bucket=bucket, Key=f"{number:03}")
            async with found["Body"] as stream:
                assert await stream.read() == body
            return body

        await asyncio.gather(*(there_and_back(number) for number in range(OBJECTS)))
        listed = await client.list_objects_v2(Bucket=bucket)
        assert listed["KeyCount"] == OBJECTS
