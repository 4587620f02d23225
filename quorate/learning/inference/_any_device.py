"""Takes the CPU out of an exported program, so that `.to("cuda")` moves it like any other module."""

import torch
from torch import fx

_aten = torch.ops.aten


def forget_device(program: torch.export.ExportedProgram) -> None:
    """Change the graph in place. What it made on the CPU, or moved there, goes to the device of its first input."""
    graph = program.graph
    first = next(node for node in graph.nodes if node.name == program.graph_signature.user_inputs[0])
    for node in [node for node in graph.nodes if "device" in node.kwargs or node.target is _aten.to.device]:
        if node.target is _aten.to.device:  # its second argument
            node.target, node.args = _aten.to.dtype, (node.args[0], *node.args[2:])
        node.kwargs = {name: value for name, value in node.kwargs.items() if name != "device"}
        if isinstance(node.meta.get("val"), torch.Tensor):  # the others only assert
            _move_result(node, first)
    program.graph_module.recompile()


def _move_result(node: fx.Node, to: fx.Node) -> None:
    result, users = node.meta["val"], list(node.users)
    with node.graph.inserting_before(node.next):
        empty = node.graph.call_function(_aten.new_empty.default, (to, [0]), {"dtype": result.dtype})
        moved = node.graph.call_function(_aten.to.other, (node, empty))
    empty.meta, moved.meta = node.meta | {"val": result.new_empty(0)}, dict(node.meta)
    for user in users:
        user.replace_input_with(node, moved)
