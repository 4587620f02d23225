"""Offers fields as the classes, each with its option and some of its values."""

from collections.abc import Sequence

from quorate.data.reading.part_names import parts_within
from quorate.discovery.options import Answer, Option
from quorate.discovery.propose.fields import ColumnField, Field
from quorate.infra.terminal.formatting import plain
from quorate.schemas.validation_errors import shorten

MOST_ANSWERS, MOST_VALUES, LONGEST_VALUE = 3, 12, 24
"""Fields that are offered, values that are shown of a field, and characters of a value."""


def class_answers(fields: Sequence[Field]) -> list[Answer]:
    """Return the options that make the first of these fields the classes."""
    columns = [own for own in fields if isinstance(own, ColumnField)]
    flags = [own for own in columns if own.family and own.title in own.family.flags]
    answers: dict[tuple[str, ...], str] = {}
    for field in fields:
        used = [field, *_in_other_parts(field, columns)]
        names, gives = tuple(own.name for own in used), first_values(common_values(field), 4)
        together = [own.name for own in flags if isinstance(field, ColumnField) and own.table == field.table]
        if field.name in together and len(together) > 1:
            names, gives = ("+".join(together),), "or only one of these"
        if names not in answers and len(answers) < MOST_ANSWERS:
            answers[names] = gives
    return [(Option(roles={"class": names}), gives) for names, gives in answers.items()]


def _in_other_parts(field: Field, columns: Sequence[ColumnField]) -> list[ColumnField]:
    """Return the namesakes of a column in the tables for other parts of the split."""
    if not (isinstance(field, ColumnField) and (parts := parts_within(field.table.name))):
        return []
    return [own for own in columns if own.title == field.title and parts_within(own.table.name) - parts]


def common_values(field: Field) -> list[str]:
    """Return the commonest values, in the order of the alphabet if these are all."""
    values = [shorten(plain(value), LONGEST_VALUE) for value, _ in field.counts.most_common(MOST_VALUES)]
    values = [f"'{value}'" if "," in value else value for value in values]
    return [*values, "..."] if len(field.counts) > MOST_VALUES else sorted(values)


def first_values(values: Sequence[str], count: int) -> str:
    """Return so many values as a text, with dots if there are more."""
    return ", ".join([*values[:count], "..."] if len(values) > count else values)
