"""Finds the statements that change the state of a run, or a part of it that a local name stands for."""

import ast

STATE_NAMES = {"state", "start", "start_of"}
CHANGING_METHODS = {
    *("add", "append", "clear", "discard", "extend", "insert", "pop", "popitem", "remove", "setdefault", "update"),
    *("add_weights", "count", "give_up", "reveal"),  # of the ledger
}


def state_writes(source, *, is_state_class=False):
    """is_state_class: `self` is the state too, except while it is being built."""
    functions = [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.FunctionDef)]
    writes = []
    for function in functions:
        names = STATE_NAMES | ({"self"} if is_state_class and function.name != "__post_init__" else set())
        names |= _aliases(function, names)
        writes += [ast.unparse(node) for node in ast.walk(function) if _changes(node, names)]
    return writes


def _aliases(function, names):
    assignments = (node for node in ast.walk(function) if isinstance(node, ast.Assign))
    targets = (target for node in assignments if _is_part_of(node.value, names) for target in node.targets)
    return {target.id for target in targets if isinstance(target, ast.Name)}


def _changes(node, names):
    match node:
        case ast.Attribute(ctx=ast.Store() | ast.Del()) | ast.Subscript(ctx=ast.Store() | ast.Del()):
            return _is_part_of(node.value, names)
        case ast.AugAssign(target=ast.Name(id=name)):
            return name in names
        case ast.Call(func=ast.Attribute(attr=method, value=owner)):
            return method in CHANGING_METHODS and _is_part_of(owner, names)
    return False


def _is_part_of(node, names):
    """Whether an expression such as `self.state.open[name]` leads into the state."""
    match node:
        case ast.Name(id=name) | ast.Call(func=ast.Name(id=name)):
            return name in names
        case ast.Attribute(attr=name, value=owner):
            return name in STATE_NAMES or _is_part_of(owner, names)
        case ast.Subscript(value=owner):
            return _is_part_of(owner, names)
    return False
