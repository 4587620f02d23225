"""Names the options that would give new images the classes, owners and groups of a run's recipe."""

from collections.abc import Iterator

from quorate.data.reading.fields import MAIN, Column, Source, combine, parts_of_field
from quorate.data.reading.group_rules import TOKEN
from quorate.data.reading.name_parts import split_token
from quorate.data.reading.neighbours import NeighbourRule
from quorate.data.reading.path_fields import PATH_FIELD, Place
from quorate.data.reading.path_patterns import placeholders_in
from quorate.data.reading.recipe import Recipe
from quorate.discovery.options import Option
from quorate.discovery.propose.layout_roles import field_in
from quorate.discovery.reading import COLUMN_OF


def fields_of(recipe: Recipe, role: str) -> list[Source]:
    """The fields that need an option for a role. `label` needs none, and a column's number means nothing elsewhere."""
    fields = [*recipe.roles.get(role, ()), *(recipe.roles.get("labels", ()) if role == "class" else ())]
    fields += _other_groups(recipe) if role == "group" else ()
    match fields:
        case [Column(table, title), *others] if table == MAIN and title.isdecimal():
            return others if recipe.tables[MAIN].header else [Column(MAIN, f"column{title}"), *others]
        case [only] if only == Column(MAIN, COLUMN_OF[role]):
            return []
    return fields


def option_for(recipe: Recipe, role: str) -> Option | None:
    """The option that chooses a role as the recipe does; None if it needs none, or if there is none."""
    fields = fields_of(recipe, role)
    match fields:
        case [Column(table, title), *_] if table == MAIN and PATH_FIELD.fullmatch(title):  # `--role` takes the file's
            return Option(
                columns={"labels" if (role, recipe.target) == ("class", "labels") else COLUMN_OF[role]: title}
            )
    names = ["+".join(map(_without_table, parts_of_field(field))) for field in fields]
    if role == "group":
        names += [f"neighbours:{rule.neighbours}" for rule in recipe.groups if isinstance(rule, NeighbourRule)]
    if names:
        return Option(roles={role: tuple(dict.fromkeys(names))})
    ends = (text.rpartition("/")[2] for text in recipe.layout)
    layout = tuple(f"**/{end}" for end in ends if "class" in placeholders_in(end) and end != "{class}")
    return Option(layout=layout) if layout and role == "class" else None


def has_groups(recipe: Recipe) -> bool:
    """Whether a recipe names groups, also if no option stands for them."""
    return bool("group" in recipe.roles or recipe.groups or any(_other_groups(recipe)))


def _without_table(field: Source) -> str:
    return field.title or field.table if isinstance(field, Column) else str(field)


def _other_groups(recipe: Recipe) -> Iterator[Source]:
    """The fields that give groups without having that role."""
    if recipe.old and recipe.old.group:
        yield recipe.old.group
    layouts = (text for text in recipe.layout if "group" in placeholders_in(text))
    yield from filter(None, (Place.parse(field_in(text, "group")) for text in layouts))
    for rule in recipe.groups:
        if isinstance(rule, str):
            yield from _of_pattern(rule)
        elif not isinstance(rule, NeighbourRule):
            yield rule.field


def _of_pattern(rule: str) -> list[Source]:
    """The field that a pattern such as `{group}/*/{group:2}` stands for; none if it has any other text."""
    names = enumerate(rule.split("/"), -rule.count("/"))
    tokens = [(level, token) for level, name in names if name != "*" for token in TOKEN.split(name) if token]
    if not all(placeholders_in(token) for _, token in tokens):
        return []
    return [combine([Place(level, split_token(token)[1]) for level, token in tokens])]
