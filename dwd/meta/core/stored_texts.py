"""Rewords stored error messages and events for display.

The error of a refused command is stored in the sender's Raft client session, and events are stored in the events table.
Both are part of the state hash that replicas compare, so replicas of different releases must write the same bytes. To
improve the wording, change it here, never in the code that creates the error or event.

The mappings in this module translate a stored template to the template that is shown. The first match wins. `{0}`,
`{1}` and so on stand for any text.

Invariant: code that applies a command never calls this module, so reworded text is never stored.
"""

import re
from functools import cache

from dwd.base.errors import Conflict, DwError

_MESSAGES = {
    # Nodes, devices and layouts
    "{0} is not of this cluster": "{0} is not part of this cluster",
    "this is cluster {0} already": "cluster {0} is already initialized",
    "node {0} is a member with another key": "node {0} is already a member with a different key",
    "device {0} of the node still holds data": "device {0} of the node still stores data",
    "node {0} is the last active one": "node {0} is the last active node",
    "a device of this id belongs to another node": "a device with this ID belongs to another node",
    "the device was given up; what comes back must join as a new one": (
        "the device is lost or retired, and can rejoin only as a new device"
    ),
    "the device was given up: there is nothing to drain": "the device is lost or retired, so there is nothing to drain",
    "data lies by {0} layouts already; let rebalancing finish": (
        "data is already spread over {0} layouts; wait for rebalancing to finish"
    ),
    "what is staged is not what was shown": "the staged layout has changed since it was shown",
    "the shard map stands at epoch {0}": "the shard map is at epoch {0}",
    "the settings stand at version {0}": "the settings are at version {0}",
    # Keys, certificates, users and tokens
    "another new authority is there already": "another new CA is already staged",
    "there may be {0} authorities beside the one that signs": "at most {0} CAs are allowed besides the signing CA",
    "no new authority {0} is there": "no new CA {0} is staged",
    "nodes came meanwhile": "nodes joined during the operation",
    "nodes came or went meanwhile": "nodes joined or left during the operation",
    "a new authority is being put in place: its key is sealed with the present": (
        "a CA rotation is in progress, and the new CA's key is encrypted with the current keyring"
    ),
    "a {0} is sealed with an older key yet": "a {0} is still encrypted with an older key",
    "the keys of the cluster were rotated a moment ago": "the cluster keys have just been rotated",
    "encryption with a named key, and no other, names one": "a key name is required for named-key encryption only",
    "there is a key named {0}": "key {0} already exists",
    "there is a user {0} already": "user {0} already exists",
    "there is an operator {0} already": "operator {0} already exists",
    "operator {0} was revoked with this very key": "this key of operator {0} was revoked",
    "operator {0} goes by another key now": "operator {0} now has a different key",
    "a token ends in the future": "a token's expiration time must be in the future",
    "readers and writers act as a user, operators as none": (
        "reader and writer tokens require a user, and operator tokens cannot have one"
    ),
    "only readers and writers are kept to buckets": "only reader and writer tokens can be limited to buckets",
    # Buckets and objects
    "bucket {0} is yours already": "you already own bucket {0}",
    "not a bucket name or profile": "invalid bucket name or profile",
    "not a bucket name": "invalid bucket name",
    "not a profile": "invalid profile",
    "a bucket that kept versions can suspend that, and not undo it": "versioning can be suspended, but not turned off",
    "object lock cannot be taken from a bucket again": "object lock cannot be disabled once it is enabled",
    "a quota is no negative number, nor a larger one than 2^63 - 1": "a quota must be between 0 and 2^63 - 1",
    "the quota of bucket {0}, or of its owner, leaves no room for {1} more {2}": (
        "{1} more {2} would exceed the quota of bucket {0} or of its owner"
    ),
    "there is no such object to match": "the object in the precondition does not exist",
    "there is no such object to describe": "the object does not exist",
    "the object is not the one named": "the object does not match the precondition",
    "the object is there already": "the object already exists",
    "the object is not what it was when its deletion was decided": (
        "the object changed after it was selected for deletion"
    ),
    "the source of the copy is not there": "the source of the copy does not exist",
    "part {0} is not there or is not the one named": "part {0} does not exist or does not match",
    "the version's lock can only be prolonged": "the version's retention can only be extended",
    "a lock has a mode and an end": "retention requires a mode and an end date",
    "only a bucket that keeps versions locks them": "object lock requires versioning",
    "two regions locked the version at once, and it is under compliance for {0} s more": (
        "two regions locked the version concurrently, and it is in compliance mode for another {0} s"
    ),
    "a block waited too long for its object; store it anew": (  # stored text
        "the upload took too long to be committed; upload the object again"
    ),
    "the staged blocks are not there any more; send the object anew": (  # stored text
        "the staged blocks no longer exist; upload the object again"
    ),
    "{0}; store it anew": "{0}; upload the object again",  # stored text
    "{0}; store the object anew": "{0}; upload the object again",  # stored text
    "the idempotency key was given to another request before": "the idempotency key was used for a different request",
    "{0} answers to requests with idempotency keys are kept already": "too many idempotency keys (limit: {0})",
    # Jobs, backups, migrations and the audit log
    "there may be {0} live jobs": "at most {0} jobs can be active",
    "job {0} is no longer run under epoch {1}: it stands at epoch {2}": "job {0} has moved from epoch {1} to {2}",
    "job {0} is no longer run under epoch {1}: it is over": "job {0} has finished, so epoch {1} is no longer valid",
    "the split or merge was called off": "the split or merge was aborted",
    "the shard was split a moment ago, and still trims": "the shard was just split, and is still being trimmed",
    "control keeps {0} records": "the control group can store at most {0} records",
    "bucket {0} keeps no versions": "versioning is not enabled on bucket {0}",
    "a saved version is younger than this cluster's time, and would hide what clients write": (
        "a version in the backup is newer than this cluster's clock, and would hide new writes"
    ),
    "{0} cannot be taken back": "{0} cannot be rolled back",
    "{0} comes first": "{0} must finish first",
    "{0} has not done what it should": "{0} failed verification",
    "a batch of the audit trail is refused: {0}": "invalid batch of audit events: {0}",  # stored text
    "root {0} is not the one that the trail has to have signed": (  # stored text
        "root {0} does not match the audit log root that is due to be signed"
    ),
    "the trail has no signed root {0}": "the audit log has no signed root {0}",  # stored text
    # Regions
    "this cluster is a region of another federation": "this cluster belongs to another federation",
    "the write that won has not come to this region yet": "the winning write has not reached this region yet",
    "keeping both sides takes a suffix, and merging takes an object": (
        "keeping both versions requires a suffix, and merging requires an object"
    ),
    "an earlier bucket named {0} is not forgotten yet": "an earlier bucket named {0} is still being cleaned up",
    "the version is older than deletions that a region has forgotten, and may be one of them": (
        "the version may have been deleted: it is older than the deletion records that a region retains"
    ),
    "the region has not heard yet that {0} keeps versions": "versioning of {0} is not yet enabled in the region",
    "{0} with bringing back the loser of an earlier conflict": (  # stored text
        "{0} with restoring the conflicting version of an earlier conflict"
    ),
    # Common forms
    "there may be {0} {1}": "at most {0} {1} are allowed",
    "a {0} may have {1} {2}": "a {0} can have at most {1} {2}",
    "{0} was changed meanwhile": "{0} was modified concurrently",
    "{0} changed meanwhile": "{0} was modified concurrently",
    "{0} was rotated meanwhile": "{0} was rotated concurrently",
    "{0} is not there any more": "{0} no longer exists",
}
_HINTS = {
    "`{0}` shows them": "run `{0}` to list them",
    "make a new one: {0}": "create a new one: {0}",
    "make a new key: give another --out directory": "pass another --out directory to create a new key",
    "make several": "split the change into several",
    "end it first: {0}": "cancel it first: {0}",
    "leave out --all-regions": "omit --all-regions",
    "look at it anew, then try again": "review the current state, then try again",  # stored text
    "mend or delete that row and finalise again, or roll the upgrade back": (  # stored text
        "fix or delete that row and finalize again, or roll back the upgrade"
    ),
    "each is kept for a day; send the request without a key, or later": (
        "send the request without a key, or try again later; keys expire after a day"
    ),
    "it can be deleted once its retention and legal hold are over": "wait until its retention and legal hold end",
    "it goes there too once its retention and legal hold are over": (
        "it is deleted there too once its retention and legal hold have ended"
    ),
    "its governance can be passed after that": "governance mode can be bypassed after that",
    "wait for it, decide in its region, or keep the loser or both": (  # stored text
        "wait for it, resolve the conflict in its region, or keep the conflicting version or both"
    ),
    "delete it where it is left, or force it in if it is to exist": (
        "delete the remaining copy, or force its replication to keep it"
    ),
}
_EVENTS = {
    "node.down": {"{0} stopped answering": "{0} stopped responding"},
    "node.up": {"{0} answers again": "{0} is responding again"},
    "device.recovered": {"{0} serves again{1}": "{0} is active again{1}"},
    "device.read_only": {"{0} takes no more writes{1}": "{0} is read-only{1}"},
    "device.lost": {"{0} was given up{1}": "{0} was marked as lost{1}"},
    "device.undrained": {"{0} takes data again": "{0} accepts data again"},
    "device.reweighted": {"{0} has weight {1}, after {2}": "{0} changed weight from {2} to {1}"},
    "failover.relieved": {"{0} hands over all that it leads": "{0} is transferring all its leaderships"},
    "failover.began": {"{0} gives up its leaderships and clients": "{0} is failing over its leaderships and clients"},
    "layout.staged": {"{0} waits for an operator to apply it": "{0} is staged, and an operator must apply it"},
    "layout.retired": {"No data lies by layouts before {0} any more": "Layouts before {0} are no longer in use"},
    "group.pinned": {
        "{0} were chosen": "{0} were pinned",
        "{0} are left to the cluster again": "{0} are managed automatically again",
    },
    "job.taken_over": {"{0} went on at {1}, because {2} fell silent": "{0} resumed on {1} because {2} timed out"},
}


def reword_error(error: DwError) -> DwError:
    """Returns a copy of the error from a refused command, with the message and hint that users should see."""
    message, hint = _reword(error.message, _MESSAGES), _reword(error.hint, _HINTS)
    if error.code == "iam.limit":  # stored as Busy, whose exit code would tell scripts to retry in vain
        return Conflict(error.code, message, hint=hint or "this limit is fixed; remove one first", **error.fields)
    return type(error)(error.code, message, hint=hint, **error.fields)


def reword_event(kind: str, text: str) -> str:
    """Returns the text that users should see for a stored event."""
    return _reword(text, _EVENTS.get(kind, {}))


def _reword(text: str, templates: dict[str, str]) -> str:
    for stored, shown in templates.items():
        if match := _compile_template(stored).fullmatch(text):
            return shown.format(*match.groups())
    return text


@cache
def _compile_template(template: str) -> re.Pattern[str]:
    return re.compile("(.*?)".join(map(re.escape, re.split(r"\{\d\}", template))))
