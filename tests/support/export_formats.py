"""Compares an export with the records of its formats. Exports are slow, so tests that make one anyway call this."""

import json
from pathlib import Path

import onnxruntime

from quorate.schemas.adapter import AdapterFacts
from tests.support.formats import assert_recorded, assert_written_by, shape_of


def assert_export_as_recorded(folder: Path, kind: str) -> None:
    """Check model.onnx and every config.json. kind: names the records in exports.txt."""
    session = onnxruntime.InferenceSession(folder / "model.onnx", providers=["CPUExecutionProvider"])
    sides = {"input": session.get_inputs(), "output": session.get_outputs()}
    lines = [
        f"{side} {place}: {tensor.name} {tensor.type} [{', '.join(map(str, tensor.shape))}]"
        for side, tensors in sides.items()
        for place, tensor in enumerate(tensors)
    ]
    assert_recorded("exports.txt", f"model.onnx, {kind}", lines)
    config = json.loads((folder / "config.json").read_bytes())
    assert_recorded("exports.txt", f"config.json, {kind}", shape_of(config, maps={".method.params"}))
    facts = set(AdapterFacts.model_fields)
    for file in folder.rglob("config.json"):
        other = json.loads(file.read_bytes())
        assert other.keys() - facts == config.keys() - facts, file
        assert_written_by(AdapterFacts, {key: other[key] for key in other.keys() & facts})
