"""Lets a command that stands for a setting, such as `dwctl scrub period`, work through `dwctl settings set`.

Such a command only translates its arguments and prints its own result. The checks and questions are the setting's.
"""

from collections.abc import Mapping
from typing import Any

from dwctl.commands.cluster.settings.changes import change_settings
from dwctl.dry_run import stop_if_dry_run
from dwctl.output import Output
from dwctl.session import Client
from dwd.base.errors import InvalidArgument

_BAD_VALUE_CODES = {
    "heal.exposure_minutes": "heal.bad_objective",
    "heal.pace": "heal.bad_pace",
    "objects.default_compression": "bucket.compression",
    "objects.default_encryption": "bucket.encryption",
    "scrub.period": "scrub.bad_period",
}
"""The documented error codes that these commands return in place of settings.bad_value."""


class _NotesOutput(Output):
    """Prints a result as a note, which leaves standard output to the calling command."""

    def print_result(self, document: Mapping[str, Any], human: str) -> None:  # noqa: ARG002 - overrides a method
        Output.note(self, human)

    def note(self, text: str) -> None:
        """Prints the plan that comes before a question. A person sees it even with --json."""
        Output.note(self.for_prompt(), text)


def set_settings(
    client: Client,
    sink: Output,
    values: Mapping[str, str | None],
    *,
    region: str = "",
    question: str = "",
    yes: bool = False,
) -> None:
    """Changes settings atomically. None unsets one. Raises whatever `change_settings` raises, or Withheld."""
    request = client.settings_pb.SettingsChangeRequest()
    for name, value in values.items():
        request.wishes.add(name=name, value=value, region=region)
    try:
        change_settings(client, _NotesOutput(as_json=sink.as_json), request, question=question, yes=yes)
    except InvalidArgument as error:
        for name, code in _BAD_VALUE_CODES.items():
            if error.code == "settings.bad_value" and f"value for {name}" in error.message:
                raise InvalidArgument(code, error.message, hint=error.hint) from error
        raise
    stop_if_dry_run(request)  # a dry run gets here if there is nothing to change


def fetch_setting(client: Client, name: str) -> str:
    """Returns a setting's effective value, as `dwctl settings get` prints it."""
    request = client.settings_pb.ListClusterSettingsRequest(name=name)
    return client.ask(client.settings.ListClusterSettings, request).settings[0].value
