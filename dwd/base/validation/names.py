"""Rules for names used in metric labels, certificates, tables and commands: short, lowercase and without spaces."""

from dwd.base.validation.rules import NO_CONTROLS, UTF8, Rule, length_rule, pattern_rule

NAME_CHARACTERS_MAX = 63

NAME_FORM = pattern_rule("a-z, 0-9, dot, dash and underscore, starting with a letter or digit", r"[a-z0-9][a-z0-9._-]*")
NAME: tuple[Rule, ...] = (length_rule(1, NAME_CHARACTERS_MAX), NAME_FORM)
"""The rules for node, region and zone names."""
LABEL: tuple[Rule, ...] = (length_rule(0, 64), UTF8, NO_CONTROLS)
"""The rules for free-form labels."""
