"""The form for one CORS rule."""

from collections.abc import Sequence

from dwd.api.console.forms.fields import (
    DocumentForm,
    Field,
    Fieldset,
    Row,
    Rows,
    format_count,
    make_form_error,
    parse_count,
)
from dwd.api.s3.core.cors import CorsRule, read_rules, rules_document
from dwd.base.work import Work

_METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE")
_NAME_CHARACTERS_MAX = 255


def _encode_rules(rules: Sequence[CorsRule]) -> Work[bytes]:
    yield
    return rules_document(rules)


def _summarize_rule(rule: CorsRule) -> Row:
    return ", ".join(rule.origins), ", ".join(rule.methods), ", ".join(rule.headers) or "none"


def _convert_to_rows(rule: CorsRule) -> Rows:
    return {
        "rule": [(rule.rule_id, format_count(rule.max_age_seconds))],
        "origins": [(origin,) for origin in rule.origins],
        "methods": [tuple("on" if method in rule.methods else "" for method in _METHODS)],
        "headers": [(header,) for header in rule.headers],
        "exposed": [(header,) for header in rule.exposed],
    }


def _build_rule(rows: Rows, original: CorsRule | None) -> CorsRule:
    name, max_age = rows["rule"][0]
    methods = tuple(method for method, checked in zip(_METHODS, rows["methods"][0], strict=True) if checked)
    origins, headers, exposed = (
        tuple(text for (text,) in rows[fieldset] if text.strip()) for fieldset in ("origins", "headers", "exposed")
    )
    if not origins or not methods:
        raise make_form_error("the rule allows nothing", "enter an origin and select a method")
    if len(name) > _NAME_CHARACTERS_MAX:
        raise make_form_error("the name is too long", f"use at most {_NAME_CHARACTERS_MAX} characters")
    return CorsRule(
        rule_id=name,
        origins=origins,
        methods=original.methods if original and set(original.methods) == set(methods) else methods,
        headers=headers,
        exposed=exposed,
        max_age_seconds=parse_count(max_age, "the cache time"),
    )


FORM: DocumentForm[CorsRule] = DocumentForm(
    title="CORS rules",
    noun="CORS rule",
    columns=("Origins", "Methods", "Request headers"),
    fieldsets=(
        Fieldset(
            name="rule",
            title="Rule",
            fields=(
                Field(label="Name", placeholder="optional"),
                Field(label="Cache time in seconds", placeholder="the browser's default"),
            ),
        ),
        Fieldset(
            name="origins",
            title="Allowed origins",
            fields=(Field(label="Origin, such as https://*.example.com"),),
            add_label="Add origin",
        ),
        Fieldset(
            name="methods",
            title="Allowed methods",
            fields=tuple(Field(label=method, is_checkbox=True) for method in _METHODS),
        ),
        Fieldset(
            name="headers",
            title="Headers that pages may send",
            fields=(Field(label="Request header, or * for all"),),
            add_label="Add request header",
        ),
        Fieldset(
            name="exposed",
            title="Headers that pages may read",
            fields=(Field(label="Response header, such as ETag"),),
            add_label="Add response header",
        ),
    ),
    read=read_rules,
    write=_encode_rules,
    summarize=_summarize_rule,
    fill=_convert_to_rows,
    build=_build_rule,
)
