"""Models lifecycle, CORS and website configurations in the AWS CLI's JSON form, and converts them to S3's XML.

The models check only the shape. The parsers of the S3 API check the rest.
"""

import re
from collections.abc import Mapping
from html import escape
from typing import Annotated, Any, ClassVar, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, model_validator

from dwd.base.choices import parse_boolean

LIST_ITEMS = {
    "AllowedHeaders": "AllowedHeader",
    "AllowedMethods": "AllowedMethod",
    "AllowedOrigins": "AllowedOrigin",
    "CORSRules": "CORSRule",
    "ExposeHeaders": "ExposeHeader",
    "NoncurrentVersionTransitions": "NoncurrentVersionTransition",
    "Rules": "Rule",
    "Tags": "Tag",
    "Transitions": "Transition",
}
"""Maps the name of each list field to the name of the XML element that is repeated for its items."""
_RETENTION = re.compile(r"(governance|compliance):([0-9]{1,5})([dy])")


def _refuse_boolean(value: object) -> object:
    """Rejects a boolean where a number is expected. Otherwise `Days: true` would expire objects after one day."""
    if value is True or value is False:
        raise ValueError("expected a whole number")
    return value


NOT_BOOLEAN = BeforeValidator(_refuse_boolean)
Number = Annotated[int, NOT_BOOLEAN]


class Shape(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True, coerce_numbers_to_str=True)


class S3Document(Shape):
    root: ClassVar[str]

    def to_xml(self) -> str:
        fields = self.model_dump(exclude_defaults=True, exclude={"TransitionDefaultMinimumObjectSize"})
        return format_xml(self.root, fields)


class ObjectTag(Shape):
    Key: str
    Value: str


class Conditions(Shape):
    Prefix: str | None = None
    ObjectSizeGreaterThan: Number | None = None
    ObjectSizeLessThan: Number | None = None


class AllConditions(Conditions):
    Tags: tuple[ObjectTag, ...] = ()


class RuleFilter(Conditions):
    Tag: ObjectTag | None = None
    And: AllConditions | None = None


class Expiry(Shape):
    Days: Number | None = None
    Date: str | None = None
    ExpiredObjectDeleteMarker: bool | None = None


class Transition(Shape):
    Days: Number | None = None
    Date: str | None = None
    StorageClass: str


class NoncurrentExpiry(Shape):
    NoncurrentDays: Number
    NewerNoncurrentVersions: Number | None = None


class NoncurrentTransition(NoncurrentExpiry):
    StorageClass: str


class UploadExpiry(Shape):
    DaysAfterInitiation: Number


class LifecycleRule(Shape):
    ID: str | None = None
    Status: Literal["Enabled", "Disabled"]
    Prefix: str | None = None
    Filter: RuleFilter | None = None
    Expiration: Expiry | None = None
    Transitions: tuple[Transition, ...] = ()
    NoncurrentVersionExpiration: NoncurrentExpiry | None = None
    NoncurrentVersionTransitions: tuple[NoncurrentTransition, ...] = ()
    AbortIncompleteMultipartUpload: UploadExpiry | None = None

    @model_validator(mode="before")
    @classmethod
    def refuse_blank_conditions(cls, rule: Any) -> Any:
        """Rejects blank filter conditions.

        A `Prefix:` left blank by an unset template variable would expire the whole bucket.
        """
        conditions = rule.get("Filter") if isinstance(rule, dict) else None
        while isinstance(conditions, dict):
            if None in conditions.values():
                raise ValueError("a condition of the Filter has no value; `Filter: {}` matches every object")
            conditions = conditions.get("And")
        return rule


class Lifecycle(S3Document):
    root = "LifecycleConfiguration"
    Rules: tuple[LifecycleRule, ...]
    TransitionDefaultMinimumObjectSize: Literal["", "all_storage_classes_128K", "varies_by_storage_class"] = ""


class CorsRule(Shape):
    ID: str | None = None
    AllowedOrigins: tuple[str, ...]
    AllowedMethods: tuple[Literal["GET", "PUT", "POST", "DELETE", "HEAD"], ...]
    AllowedHeaders: tuple[str, ...] = ()
    ExposeHeaders: tuple[str, ...] = ()
    MaxAgeSeconds: Number | None = None


class Cors(S3Document):
    root = "CORSConfiguration"
    CORSRules: tuple[CorsRule, ...]


class IndexPage(Shape):
    Suffix: str


class ErrorPage(Shape):
    Key: str


class RedirectHost(Shape):
    HostName: str | None = None
    Protocol: Literal["http", "https"] | None = None


class RedirectTarget(RedirectHost):
    HttpRedirectCode: str | None = None
    ReplaceKeyPrefixWith: str | None = None
    ReplaceKeyWith: str | None = None


class RedirectCondition(Shape):
    HttpErrorCodeReturnedEquals: str | None = None
    KeyPrefixEquals: str | None = None


class RoutingRule(Shape):
    Condition: RedirectCondition | None = None
    Redirect: RedirectTarget


class Website(S3Document):
    root = "WebsiteConfiguration"
    IndexDocument: IndexPage | None = None
    ErrorDocument: ErrorPage | None = None
    RedirectAllRequestsTo: RedirectHost | None = None
    RoutingRules: tuple[RoutingRule, ...] = ()


def format_xml(name: str, value: object) -> str:
    """Formats a value as an XML element called `name`. A list becomes one element per item."""
    if name == "RoutingRules":
        content = format_xml("RoutingRule", value)
    elif isinstance(value, list | tuple):
        return "".join(format_xml(LIST_ITEMS.get(name, name), item) for item in value)
    elif isinstance(value, Mapping):
        content = "".join(format_xml(key, item) for key, item in value.items())
    else:
        content = str(value).lower() if isinstance(value, bool) else escape(str(value)).replace("\r", "&#13;")
    return f"<{name}>{content}</{name}>"


def format_versioning(state: str) -> str:
    return format_xml("VersioningConfiguration", {"Status": state.capitalize()})


def parse_object_lock(text: str) -> dict[str, Any]:
    """Parses "on" or "governance:30d" into the arguments of `format_object_lock`. Raises ValueError with a hint."""
    if parse_boolean(text):
        return {"mode": None}
    if not (retention := _RETENTION.fullmatch(text.lower())):
        raise ValueError("use on, governance:30d or compliance:7y; object lock cannot be turned off")
    mode, count, unit = retention.groups()
    return {"mode": mode, "days" if unit == "d" else "years": int(count)}


def format_object_lock(mode: str | None, *, days: int = 0, years: int = 0) -> str:
    """Returns the Object Lock configuration as XML. Without a mode, it has no default retention."""
    period = {"Years": years} if years else {"Days": days}
    rule = {"Rule": {"DefaultRetention": {"Mode": mode.upper(), **period}}} if mode else {}
    return format_xml("ObjectLockConfiguration", {"ObjectLockEnabled": "Enabled", **rule})
