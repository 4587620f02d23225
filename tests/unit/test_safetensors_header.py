"""The metadata of a file is read without its tensors, and anything else is refused."""

import os

import numpy as np
import pytest
from safetensors.numpy import save

from quorate.infra.formats.safetensors_header import read_header, read_metadata
from quorate.schemas.errors import CodecError

TENSORS = {"weight": np.zeros(4)}


@pytest.mark.parametrize("metadata", [None, {"run": "mine"}])
def test_a_file_and_its_bytes_have_the_same_metadata(tmp_path, metadata):
    (file := tmp_path / "model").write_bytes(save(TENSORS, metadata))
    assert read_header(file.read_bytes()) == ({"weight"}, metadata or {})
    assert read_metadata(file) == (metadata or {})


@pytest.mark.parametrize("data", [b"", b"name: mine\n", save(TENSORS)[:-1]], ids=["empty", "text", "cut off"])
def test_other_files_are_refused(tmp_path, data):
    (file := tmp_path / "model").write_bytes(data)
    with pytest.raises(CodecError, match="not safetensors"):
        read_metadata(file)


def test_a_pipe_is_not_waited_for(tmp_path):
    os.mkfifo(pipe := tmp_path / "model")
    with pytest.raises(OSError):
        read_metadata(pipe)
