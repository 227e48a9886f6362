"""Builds lifecycle configurations in XML."""

FILTERS = (
    "<Filter></Filter>",
    "<Filter><Prefix></Prefix></Filter>",
    "<Filter><Prefix>a/&amp;b</Prefix></Filter>",
    "<Filter><Tag><Key>k</Key><Value></Value></Tag></Filter>",
    "<Filter><ObjectSizeLessThan>9</ObjectSizeLessThan></Filter>",
    (
        "<Filter><And><Prefix></Prefix><Tag><Key>k</Key><Value>v</Value></Tag><Tag><Key>l</Key><Value>w</Value></Tag>"
        "<ObjectSizeGreaterThan>1</ObjectSizeGreaterThan><ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter>"
    ),
    "<Prefix>old/</Prefix>",
)
ACTIONS = (
    "<Expiration><Days>3</Days></Expiration>",
    "<Expiration><Date>2030-01-01T00:00:00.000Z</Date></Expiration>",
    "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>",
    (
        "<Transition><Days>0</Days><StorageClass>STANDARD_IA</StorageClass></Transition>"
        "<Transition><Days>9</Days><StorageClass>GLACIER</StorageClass></Transition>"
    ),
    (
        "<NoncurrentVersionExpiration><NoncurrentDays>9</NoncurrentDays>"
        "<NewerNoncurrentVersions>5</NewerNoncurrentVersions></NoncurrentVersionExpiration>"
        "<NoncurrentVersionTransition><NoncurrentDays>2</NoncurrentDays><NewerNoncurrentVersions>1"
        "</NewerNoncurrentVersions><StorageClass>GLACIER</StorageClass></NoncurrentVersionTransition>"
    ),
    "<AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload>",
)
DAYS = ACTIONS[0]


def rule(action: str = DAYS, *, id_: str = "r", filter_: str = FILTERS[0], status: str = "Enabled") -> str:
    return f"<Rule><ID>{id_}</ID>{filter_}<Status>{status}</Status>{action}</Rule>"


def configuration(*rules: str) -> bytes:
    return f"<LifecycleConfiguration>{''.join(rules)}</LifecycleConfiguration>".encode()
