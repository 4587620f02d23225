"""Layers of a transformer that ONNX Runtime computes, with matrix products in int8 and everything else in fp32.

A layer's graph is written straight from its weights, so no model is exported, calibrated or stored. Each output
has its own scale for the weights. ONNX Runtime finds the range of the inputs in each call, so pass one image at a time.
"""

import ctypes
import os
from contextlib import suppress
from functools import reduce
from math import gcd
from typing import Any
from weakref import WeakSet

import numpy as np
import onnx
import onnxruntime as runtime
import torch
from numpy.typing import ArrayLike
from onnx import helper
from torch import nn

MIXED_CHANNELS = 32
"""A few input channels are ten times as large as the others, and would make the steps coarse. So each group of this
many channels is rotated, and the weights are rotated to match."""

SMALLEST_SCALE = 1e-20
"""For a token or an output whose numbers are all zero."""

INPUT = "tokens"
OPERATOR_SETS = {"": 21, "com.microsoft": 1}

Weights = tuple[torch.Tensor, torch.Tensor | None]
"""Of a linear layer: the matrix (N, K), and the bias (N,)."""

_WITH_THREADS = WeakSet[nn.Module]()
"""The layers that have threads of their own."""


def linear(weights: Weights, *, threads: int = 1) -> nn.Module:
    """A linear layer, float32 (..., K) -> (..., N)."""
    graph = _Graph()
    return graph.layer(graph.product_by_token(INPUT, weights), threads)


def mlp(first: Weights, second: Weights, approximate: str, *, threads: int = 1) -> nn.Module:
    """Two linear layers around a GELU. approximate: as for torch's GELU."""
    graph = _Graph()
    (hidden,) = graph.products(INPUT, first)
    return graph.layer(graph.product_by_token(graph.add("Gelu", hidden, approximate=approximate), second), threads)


def attention(qkv: Weights, projection: Weights, heads: int, scale: float, *, threads: int = 1) -> nn.Module:
    """Self-attention without a mask, float32 (1, T, W) -> (1, T, W). scale: of the scores."""
    graph = _Graph()
    parts = graph.products(INPUT, qkv, parts=3)
    attended = graph.add("com.microsoft.MultiHeadAttention", *parts, num_heads=heads, scale=scale)
    (projected,) = graph.products(attended, projection)
    return graph.layer(projected, threads)


class OnnxLayer(nn.Module):
    """Runs a graph without gradients. Several threads may call it at once.

    threads: how many share the work of a call, with the caller's. The bits of the result do not depend on that.
    """

    def __init__(self, model: bytes, threads: int) -> None:
        super().__init__()
        options = runtime.SessionOptions()
        options.intra_op_num_threads = threads
        options.add_session_config_entry("session.intra_op.allow_spinning", "0")  # the next layer needs the cores
        options.graph_optimization_level = runtime.GraphOptimizationLevel.ORT_DISABLE_ALL
        options.enable_mem_pattern = False
        options.add_session_config_entry("session.use_env_allocators", "1")
        self._session = runtime.InferenceSession(model, options, providers=["CPUExecutionProvider"])
        if threads > 1:
            _WITH_THREADS.add(self)

    def forward(self, tokens: torch.Tensor, *_: object, **__: object) -> torch.Tensor:
        """An image tower has no mask, and its other arguments only repeat the tokens."""
        return torch.from_numpy(self._session.run(None, {INPUT: tokens.numpy()})[0])


def _keep_for_ever() -> None:
    """A forked process has none of the layers' threads. They still work, but freeing one would wait for its threads."""
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(list(_WITH_THREADS)))


def _prepare_runtime() -> None:
    """All layers share one pool of memory, which keeps their tensors in the processor's cache."""
    runtime.disable_telemetry_events()  # a program may have loaded it before `telemetry.turn_off`
    memory = runtime.OrtMemoryInfo("Cpu", runtime.OrtAllocatorType.ORT_ARENA_ALLOCATOR, 0, runtime.OrtMemType.DEFAULT)
    with suppress(RuntimeError):  # or it may have made such a pool already
        runtime.create_and_register_allocator(memory, runtime.OrtArenaCfg({}))
    if hasattr(os, "register_at_fork"):  # Windows does not fork
        os.register_at_fork(after_in_child=_keep_for_ever)


_prepare_runtime()


class _Graph:
    """Collects the operations on INPUT. A string names a value, and anything else is a constant."""

    def __init__(self) -> None:
        self._nodes = list[onnx.NodeProto]()
        self._constants = list[onnx.TensorProto]()

    def add(self, operator: str, *inputs: ArrayLike, **attributes: Any) -> str:
        """Add an operation, and return the name of its result."""
        domain, _, kind = operator.rpartition(".")
        names = [value if isinstance(value, str) else self._constant(value) for value in inputs]
        result = f"result{len(self._nodes)}"
        self._nodes.append(helper.make_node(kind, names, [result], domain=domain, **attributes))
        return result

    def products(self, x: str, weights: Weights, parts: int = 1) -> list[str]:
        """A linear layer's outputs, in equal parts. All tokens share a range, so they must be of similar size."""
        x, matrix = self._rotated(x, weights[0])
        pairs = zip(matrix.chunk(parts), _bias(weights).chunk(parts), strict=True)
        return [self._product(x, part, bias.numpy()) for part, bias in pairs]

    def product_by_token(self, x: str, weights: Weights) -> str:
        """A linear layer with a range for each token. After a GELU, a few tokens are far larger than the others."""
        x, matrix = self._rotated(x, weights[0])
        largest = self.add("ReduceMax", self.add("Abs", x), [-1])
        scales = self.add("Add", largest, np.float32(SMALLEST_SCALE))
        product = self._product(self.add("Div", x, scales), matrix, "")
        return self.add("Add", self.add("Mul", product, scales), _bias(weights).numpy())

    def layer(self, result: str, threads: int) -> OnnxLayer:
        """The layer that computes this value."""
        given, found = (helper.make_tensor_value_info(name, onnx.TensorProto.FLOAT, None) for name in (INPUT, result))
        graph = helper.make_graph(self._nodes, "layer", [given], [found], self._constants)
        sets = [helper.make_opsetid(domain, version) for domain, version in OPERATOR_SETS.items()]
        return OnnxLayer(helper.make_model(graph, ir_version=10, opset_imports=sets).SerializeToString(), threads)

    def _product(self, x: str, matrix: torch.Tensor, bias: ArrayLike) -> str:
        integers, steps = integer_weights(matrix)
        return self.add("com.microsoft.DynamicQuantizeMatMul", x, integers.T.numpy(), steps.numpy(), "", bias)

    def _rotated(self, x: str, matrix: torch.Tensor) -> tuple[str, torch.Tensor]:
        """Hadamard's orthogonal matrix spreads each channel evenly over its group, and keeps the product."""
        size = gcd(matrix.shape[1], MIXED_CHANNELS)
        hadamard = reduce(np.kron, [np.array([[1, 1], [1, -1]])] * (size.bit_length() - 1), np.ones((1, 1)))
        rotation = (hadamard / size**0.5).astype(np.float32)
        groups = self.add("MatMul", self.add("Reshape", x, [-1, size]), rotation)
        rotated = matrix.reshape(-1, size) @ torch.from_numpy(rotation)
        return self.add("Reshape", groups, self.add("Shape", x)), rotated.view(matrix.shape)

    def _constant(self, value: ArrayLike) -> str:
        name = f"constant{len(self._constants)}"
        self._constants.append(onnx.numpy_helper.from_array(np.asarray(value), name))
        return name


def _bias(weights: Weights) -> torch.Tensor:
    matrix, bias = weights
    return matrix.new_zeros(len(matrix)) if bias is None else bias


def integer_weights(matrix: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """Weights (N, K) as int8, and the step of each output (N,).

    Without VNNI, a processor adds the products of two neighbouring channels in 16 bits, and saturates above 32,767.
    With inputs of up to 255, that cannot happen if the sum of the two weights is at most 128. Their rounding can add 1
    to the 127 below. Other processors get the same weights, so that all compute the same sums.
    """
    pairs = matrix[:, :-1:2] + matrix[:, 1::2]
    extremes = [matrix.amax(dim=1), -matrix.amin(dim=1), pairs.amax(dim=1), -pairs.amin(dim=1)]
    steps = (torch.stack(extremes).amax(dim=0) / 127).clamp_min(SMALLEST_SCALE)
    return (matrix / steps[:, None]).round_().to(torch.int8), steps
