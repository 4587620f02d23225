"""Features and pixels for `predict` and `evaluate`: in order, decoded ahead, and without padding of a lone image."""

import os
import threading
from contextlib import closing
from itertools import cycle, islice
from queue import SimpleQueue

import pytest
import torch
from PIL import Image

from quorate import DataError
from quorate.data.encoding import features
from quorate.data.encoding.lazy_images import pixel_stream
from quorate.data.encoding.prefetch import prefetch
from quorate.learning.inference._from_bytes import answers_to_pixels, pixels_of
from quorate.models import _block_statistics
from quorate.plugin import Choice
from tests.support.product import Features, load
from tests.support.serving import coloured, opened, run, trained  # noqa: F401
from tests.support.simulated_gpu import simulated_gpu
from tests.support.toys import ToyBackbone, paint


@pytest.fixture
def paths(tmp_path):
    return sorted(paint(tmp_path / "images", domains=("flat",), per_class=4).rglob("*.png"))


@pytest.fixture
def batches(monkeypatch):
    """The number of rows in each batch of a CLIP's image tower."""
    found, encode = [], _block_statistics.encode
    monkeypatch.setattr(_block_statistics, "encode", lambda *args: (found.append(len(args[1])), encode(*args))[1])
    return found


def toy(cache):
    return Features(ToyBackbone(ToyBackbone.Params()), cache)


def tiny(cache):
    return Features(load("quorate.models", Choice(name="tiny")), cache)


@pytest.mark.parametrize("chunk", [1, 2, 5, 256])
def test_each_file_gets_its_feature_or_its_own_error_and_copies_are_encoded_once(paths, tmp_path, monkeypatch, chunk):
    monkeypatch.setattr(features, "MIN_CHUNK", chunk)
    monkeypatch.setattr(features, "MAX_CHUNK", max(chunk, 4))
    expected = dict(zip(paths, toy(tmp_path / "other").images(paths).features, strict=True))
    bad = [tmp_path / name for name in ("cut.png", "copy of cut.png", "absent.png")]
    for path in bad[:2]:
        path.write_bytes(paths[0].read_bytes()[:40])
    streamed, encoded, encode = toy(tmp_path / "cache"), [], ToyBackbone.encode_images
    streamed.images(paths[3:5])
    monkeypatch.setattr(ToyBackbone, "encode_images", lambda self, x: (encoded.extend(x), encode(self, x))[1])
    given = [*bad, *(path for path in paths for _ in range(3)), *bad, *paths]
    for path, found in zip(given, streamed.stream(iter(given)), strict=True):
        assert isinstance(found, DataError) and str(path) in str(found) if path in bad else found.equal(expected[path])
    assert len(encoded) == len(paths) - 2


def test_a_feature_that_is_not_finite_spoils_no_other(paths, tmp_path, monkeypatch):
    streamed, encode = toy(tmp_path), ToyBackbone.encode_images
    spoilt = streamed.backbone.preprocess(Image.open(paths[2]).convert("RGB"))

    def encode_images(self, batch):
        return encode(self, batch) / (batch != spoilt).flatten(1).any(dim=1, keepdim=True)

    monkeypatch.setattr(ToyBackbone, "encode_images", encode_images)
    assert [i for i, found in enumerate(streamed.stream(paths)) if isinstance(found, DataError)] == [2]


def test_a_classifier_decodes_later_files_while_its_tower_computes(run, tmp_path, monkeypatch):  # noqa: F811
    paths = [tmp_path / f"{i}.png" for i in range(66)]
    for i, path in enumerate(paths):
        Image.new("RGB", (8, 8), (i, 1, 2)).save(path)
    model, decoded, encoded = opened(run), threading.Semaphore(0), []
    preprocess, encode = ToyBackbone.preprocess, ToyBackbone.encode_images

    def encode_images(self, batch):
        encoded.append(len(batch))
        if sum(encoded) < len(paths):  # wait for one image more than the tower has had
            assert all(decoded.acquire(timeout=120) for _ in range(len(batch) + (len(encoded) == 1)))
        return encode(self, batch)

    monkeypatch.setattr(ToyBackbone, "preprocess", lambda *args: (preprocess(*args), decoded.release())[0])
    monkeypatch.setattr(ToyBackbone, "encode_images", encode_images)
    assert len(list(model.classify(paths))) == sum(encoded) == 66


def test_pixels_are_decoded_while_the_caller_has_the_ones_before(paths, tmp_path, monkeypatch):
    decoded, preprocess = threading.Semaphore(0), ToyBackbone.preprocess
    monkeypatch.setattr(ToyBackbone, "preprocess", lambda *args: (preprocess(*args), decoded.release())[0])
    with closing(pixel_stream([*paths[:4], tmp_path / "absent.png"], toy(tmp_path).backbone, 2)) as pixels:
        next(pixels)
        assert all(decoded.acquire(timeout=120) for _ in range(4))
        assert [isinstance(found, DataError) for found in pixels] == [False, False, False, True]


def test_an_endless_stream_is_read_only_a_little_ahead_and_keeps_no_other_process_waiting(paths, tmp_path, monkeypatch):
    monkeypatch.setattr(features, "MAX_CHUNK", 2)
    monkeypatch.setattr(features, "MANY_FILES", 4)
    monkeypatch.setattr("quorate.data.encoding.prefetch.usable_cores", lambda: 2)
    taken = []
    with closing(toy(tmp_path).stream(taken.append(path) or path for path in cycle(paths))) as stream:
        assert len(list(islice(stream, 6))) == 6
        assert toy(tmp_path).images(paths).encodes == 6
    assert len(taken) == 8


def test_many_files_of_an_iterator_are_decoded_in_other_processes(paths, tmp_path, monkeypatch):
    expected = tiny(tmp_path / "here").images(paths[:3]).features
    monkeypatch.setattr(features, "MANY_FILES", 2)
    monkeypatch.setattr(features, "FEW_CORES", 0)
    monkeypatch.setattr("quorate.data.encoding.prefetch.usable_cores", lambda: 1)
    monkeypatch.setattr(Image, "open", lambda *_, **__: pytest.fail("decoded here"))
    assert torch.equal(torch.stack(list(tiny(tmp_path / "there").stream(iter(paths[:3])))), expected)


def test_a_gpu_pads_no_lone_image_of_a_prediction_and_caches_only_features_of_whole_batches(paths, tmp_path, batches):
    with simulated_gpu():
        on_gpu = tiny(tmp_path)
        (alone,) = on_gpu.stream(paths[:1])
        assert batches == [1] and on_gpu.missing(paths[:1]) == paths[:1]
        cached = on_gpu.images(paths[:1]).features[0]
        assert batches == [1, 64]
        torch.testing.assert_close(alone, cached, rtol=1e-2, atol=1e-2)
        assert torch.equal(next(on_gpu.stream(paths[:1])), cached) and batches == [1, 64]


def test_a_server_on_a_gpu_computes_each_image_by_itself(tmp_path, batches):
    folder = trained(tmp_path, model={"backbone": {"name": "tiny"}})
    with simulated_gpu():
        model = opened(folder)
        batches.clear()
        answers_to_pixels(model, [pixels_of(model, coloured(name)) for name in ("amber", "blue")])
    assert batches == [1, 1]


def test_a_stream_keeps_the_number_of_threads_that_its_caller_sets_meanwhile():
    before, stream = torch.get_num_threads(), prefetch(iter("abc"))
    next(stream)
    torch.set_num_threads(before + 1)
    try:
        stream.close()
        assert torch.get_num_threads() == before + 1
    finally:
        torch.set_num_threads(before)


def test_a_thread_that_the_stream_waits_for_can_close_it():
    """As the garbage collector does, if it runs in a decoder and finds an abandoned stream."""
    paused, closed = threading.Event(), threading.Event()

    def decoder():
        paused.wait()
        stream.close()
        closed.set()

    def items():
        yield "first"
        threading.Thread(target=decoder).start()
        waited.put(closed.wait(60))

    stream, waited = prefetch(items()), SimpleQueue()
    next(stream)
    paused.set()
    assert waited.get()


def test_a_long_stream_reads_only_the_files_that_may_have_changed(paths, tmp_path, monkeypatch):
    def streamed():
        seen.clear()
        return torch.stack(list(toy(tmp_path).stream(paths)))

    seen, read = [], features.read
    monkeypatch.setattr(features, "read", lambda path: seen.append(path) or read(path))
    monkeypatch.setattr(features, "MAX_CHUNK", 4)
    monkeypatch.setattr(features, "SETTLED_S", 10**6)
    before = streamed()
    monkeypatch.setattr(features, "SETTLED_S", -10)
    assert torch.equal(streamed(), before) and set(seen) == set(paths)  # they were too new to be remembered
    assert torch.equal(streamed(), before) and not seen

    status = paths[0].stat()
    paths[0].write_bytes(paths[-1].read_bytes())
    os.utime(paths[0], ns=(status.st_atime_ns, status.st_mtime_ns))  # as `cp -p` may
    assert torch.equal(streamed()[0], before[-1]) and seen == paths[:1]
    paths[1].unlink()
    assert isinstance(list(toy(tmp_path).stream(paths))[1], DataError)
