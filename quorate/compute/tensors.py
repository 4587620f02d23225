"""Tensors by name: as safetensors bytes, their hash and norm, and seeded random generators.

Processes exchange nothing but named CPU tensors, and never pickle them.
"""

import hashlib
import json
import math

import torch
from safetensors import SafetensorError
from safetensors.torch import load, save

from quorate.infra.formats.safetensors_header import read_header
from quorate.schemas.base import derive
from quorate.schemas.errors import CodecError

Tensors = dict[str, torch.Tensor]
"""Tensors by name."""


def generator(seed: int, *purpose: str | int) -> torch.Generator:
    """A CPU generator that depends only on its arguments, e.g. `generator(seed, base, client, "train")`."""
    return torch.Generator().manual_seed(derive(seed, *purpose))


DTYPES = {
    torch.int64: "I64", torch.float64: "F64", torch.float32: "F32", torch.int32: "I32", torch.bfloat16: "BF16",
    torch.float16: "F16", torch.int16: "I16", torch.int8: "I8", torch.uint8: "U8", torch.bool: "BOOL",
}  # fmt: skip
"""The names of the usual dtypes in safetensors, in the order in which its library writes them."""


def pack(tensors: Tensors, metadata: dict[str, str] | None = None) -> bytes:
    """Safetensors bytes, as its library writes them, which takes ten times as long for small tensors.

    The same tensors and metadata give the same bytes.
    """
    if not DTYPES.keys() >= {t.dtype for t in tensors.values()}:
        return save({k: t.detach().cpu().contiguous() for k, t in tensors.items()}, metadata or None)
    header: dict[str, object] = {"__metadata__": dict(sorted(metadata.items()))} if metadata else {}
    numbers, end, order = list[memoryview](), 0, list(DTYPES)
    for name, t in sorted(tensors.items(), key=lambda item: (order.index(item[1].dtype), item[0])):
        raw = _raw_bytes(t)
        start, end = end, end + len(raw)
        header[name] = {"dtype": DTYPES[t.dtype], "shape": list(t.shape), "data_offsets": [start, end]}
        numbers.append(raw)
    text = json.dumps(header, ensure_ascii=False, separators=(",", ":")).encode()
    text += b" " * (-len(text) % 8)
    return b"".join([len(text).to_bytes(8, "little"), text, *numbers])


def _raw_bytes(tensor: torch.Tensor) -> memoryview:
    """The numbers in row-major order. numpy's calls take less time than torch's, but it has no bfloat16."""
    array = (tensor.view(torch.int16) if tensor.dtype == torch.bfloat16 else tensor).numpy(force=True)
    return array.ravel().view("u1").data


def unpack(data: bytes) -> Tensors:
    """The tensors of safetensors bytes, sorted by name. Raises CodecError for anything else.

    safetensors returns them in a different order each time, which would change random draws and sums.
    """
    try:
        return dict(sorted(load(data).items()))
    except (SafetensorError, ValueError, KeyError, RuntimeError, OverflowError, TypeError) as e:
        raise CodecError(f"not safetensors: {str(e)[:200]}") from None


def metadata(data: bytes) -> dict[str, str]:
    """The metadata of safetensors bytes. Raises CodecError for anything else."""
    return read_header(data)[1]


def check_dtypes(tensors: Tensors, dtype: torch.dtype) -> Tensors:
    """The tensors. Raises CodecError if one has another dtype."""
    for name, t in tensors.items():
        if t.dtype != dtype:
            raise CodecError(f"{name[:80]!r} is {t.dtype}, not {str(dtype).removeprefix('torch.')}")
    return tensors


def fingerprint(tensors: Tensors) -> str:
    """Hex sha256 over name, dtype, shape and raw bytes of the sorted tensors. It does not depend on a file format."""
    sha256 = hashlib.sha256()
    for name in sorted(tensors):
        t = tensors[name].detach().cpu().contiguous()
        sha256.update(json.dumps([name, str(t.dtype), list(t.shape)]).encode())
        sha256.update(t.reshape(-1).view(torch.uint8).numpy().tobytes())
    return sha256.hexdigest()


def is_finite(tensor: torch.Tensor) -> bool:
    """Whether the tensor holds neither nan nor infinity. A nan would be both its minimum and its maximum."""
    if tensor.dtype == torch.int32:  # as masked updates are; their sum would take a copy in int64
        return True
    if math.isfinite(tensor.sum().item()):  # faster, but finite numbers may also have an infinite sum
        return True
    return all(math.isfinite(float(end)) for end in tensor.aminmax())


def norm(tensors: Tensors) -> float:
    """The L2 norm over all tensors together, in float64."""
    return math.hypot(*(float(torch.linalg.vector_norm(t, dtype=torch.float64)) for t in tensors.values()))


def flatten(tensors: Tensors) -> torch.Tensor:
    """All numbers in the order of the names, float64."""
    return torch.cat([torch.zeros(0), *(tensors[name].reshape(-1) for name in sorted(tensors))]).double()


def unflatten(vector: torch.Tensor, form: Tensors) -> Tensors:
    """The vector as tensors with the names and shapes of the form."""
    names = sorted(form)
    parts = torch.split(vector, [form[name].numel() for name in names])
    return {name: part.reshape(form[name].shape) for name, part in zip(names, parts, strict=True)}


def prefixed(prefix: str, tensors: Tensors) -> Tensors:
    """The tensors with the prefix before each name. `below` undoes that."""
    return {prefix + name: t for name, t in tensors.items()}


def below(prefix: str, tensors: Tensors) -> Tensors:
    """The tensors whose names begin with the prefix, by the rest of their names."""
    return {name.removeprefix(prefix): t for name, t in tensors.items() if name.startswith(prefix)}


def omit(tensors: Tensors, *prefixes: str) -> Tensors:
    """The tensors whose names begin with none of the prefixes."""
    return {name: t for name, t in tensors.items() if not name.startswith(prefixes)}


def cloned(tensors: Tensors) -> Tensors:
    """Copies without gradients."""
    return {name: t.detach().clone() for name, t in tensors.items()}


def on_device(tensors: Tensors, device: torch.device) -> Tensors:
    """The tensors on a device. Those that are there already are not copied."""
    return {name: t if t.device == device else t.to(device) for name, t in tensors.items()}


def size(tensors: Tensors) -> int:
    """The raw bytes that all tensors take."""
    return sum(t.numel() * t.element_size() for t in tensors.values())


def keep_freed_memory() -> None:
    """Make glibc's malloc keep up to 62 MB of freed memory, by freeing one large block (mallopt(3), M_MMAP_THRESHOLD).

    Otherwise every array of some MB goes back to the system, and getting new pages takes longer than the computation.
    The block is never written to, so it takes no memory itself.
    """
    torch.empty(31 * 1024 * 1024, dtype=torch.uint8)
