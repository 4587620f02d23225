"""What `quorate export` leaves runs without Quorate, and says what `quorate predict` says."""

import ast
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import open_clip
import pytest
import torch
from PIL import Image

from quorate import ConfigError
from quorate.models import _export
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.storage.run_folder import read_report
from quorate.plugin import Choice
from quorate.use.export import bundle
from tests.support import embedded, exporting
from tests.support.dicom_files import dicom
from tests.support.odd_images import picture, png, saved, tiff
from tests.support.product import model_card, quorate, read_adapter, read_owners, run_folder
from tests.support.stranger import run_script
from tests.support.toys import experiment, paint

ROOT = Path(__file__).parents[2]
ROUNDS = {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 1}
MINI = {
    "embed_dim": 8,
    "vision_cfg": {"image_size": 32, "layers": 1, "width": 32, "head_width": 16, "patch_size": 16},
    "text_cfg": {"context_length": 16, "vocab_size": 49408, "width": 16, "heads": 2, "layers": 1},
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Where `images/` lie and runs are."""
    return paint(tmp_path_factory.mktemp("export") / "images", per_class=5).parent


@pytest.fixture(autouse=True)
def cache(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_CACHE", str(folder / "cache"))


@pytest.fixture(scope="module")
def mini(folder: Path) -> dict[str, object]:
    """A small ViT as a state dict of somebody's own, of which open_clip knows the name in this process alone."""
    (folder / "exported-mini.json").write_text(json.dumps(MINI))
    open_clip.add_model_config(folder / "exported-mini.json")
    with torch.random.fork_rng():
        torch.manual_seed(1)
        torch.save(open_clip.create_model("exported-mini").state_dict(), folder / "mini.pt")
    params = {"model": "exported-mini", "weights": str(folder / "mini.pt"), "quick_gelu": False}
    return {"name": "open_clip", "params": params | {"precision": "fp32"}}  # as in an export


def ran(folder: Path, name: str, method: dict[str, object], backbone: dict[str, object]) -> Path:
    """The folder of a run's result."""
    changes = {
        "method": method,
        "model": {"backbone": backbone},
        "rounds": {} if method["name"] == "zero_shot" else ROUNDS,
        "evaluate": {"every": 0, "alone": False},
    }
    asked = experiment(folder / "images", **changes)
    return run_folder.save(embedded.run(asked, folder / name, name=name), asked, folder / "runs")


def exported(folder: Path, name: str, method: dict[str, object], backbone: dict[str, object]) -> Path:
    """The folder of its export, made where the images have gone."""
    run, to = ran(folder, name, method, backbone), folder / f"{name}-exported"
    exporting.export(str(run), to)
    return to


@pytest.fixture(scope="module")
def gate(folder: Path) -> Path:
    """The export of the run `gate`. A test that changes it takes a copy."""
    return exported(folder, "gate", {"name": "fedclip"}, {"name": "tiny"})


def odd_files(folder: Path) -> list[Path]:
    """Pictures as people have them: each would have other pixels if it were read another way."""
    rgb, phone = picture(64, 48), Image.Exif()
    phone[0x0112] = 6
    halves = np.dstack([rgb, np.where(np.arange(64) < 32, 0, 255)[None, :, None].repeat(48, axis=0)]).astype(np.uint8)
    files = {
        "phone.jpg": saved(Image.fromarray(rgb), "JPEG", exif=phone),
        "half-clear.png": saved(Image.fromarray(halves)),
        "clear-colour.gif": saved(Image.fromarray(rgb).quantize(8), "GIF", transparency=3),
        "twelve-bits.png": png(rgb.astype(np.uint16) * 16),
        "detector.tif": tiff(rgb[..., 0].astype(np.uint16) * 16),
        "IM0001": dicom(rgb[..., 0].astype(np.uint16) * 16, "MONOCHROME1", WindowCenter=2000, WindowWidth=900),
        "inks.jfif": saved(Image.fromarray(rgb).convert("CMYK"), "JPEG"),
        "no-suffix": saved(Image.fromarray(rgb), "JPEG"),
    }
    folder.mkdir()
    for name, data in files.items():
        (folder / name).write_bytes(data)
    return [folder / name for name in sorted(files)]


def stranger(script: Path, images: list[Path], cwd: Path) -> tuple[list[str], list[dict[str, float]]]:
    """What load.py prints, and its probabilities by class, in a process that knows torch and open_clip only."""
    done = run_script(script, *images, cwd=cwd, in_one_batch=True)
    assert done.code == 0, done.err
    return done.out.splitlines(), done.probabilities


def predict(adapter: Path, images: Sequence[Path], *options: str) -> None:
    quorate(["predict", str(adapter), *map(str, images), *options], standalone_mode=False)


@pytest.mark.parametrize("method", ["fedavg", "lora"])
def test_the_script_needs_nothing_of_quorate_and_says_what_predict_says(
    folder: Path, mini: dict[str, object], method: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    asked = {"name": "fedavg", "params": {"adapter": "lora", "lr": 0.01}} if method == "lora" else {"name": method}
    made = exported(folder, method, asked, mini)
    assert max(map(len, (made / "load.py").read_text().splitlines())) <= 100
    takes = "preprocessed images to" if method == "lora" else "raw image features to"
    assert f"| `adapter.pt2` | {takes}" in (made / "README.md").read_text()
    moved = made.rename(tmp_path / "elsewhere")  # nothing in it may depend on where it was made
    images = [*sorted((folder / "images").rglob("*.png"))[::9], *odd_files(tmp_path / "odd")]
    asked_for = [*images[:5], tmp_path / "odd"]
    capsys.readouterr()
    predict(folder / "runs" / method, asked_for, "--json")
    told = json.loads(capsys.readouterr().out)["images"]
    lines, probabilities = stranger(moved / "load.py", asked_for, tmp_path)
    assert [one["image"] for one in told] == [str(path) for path in images]
    assert len(lines) == len(probabilities) == len(images) == 13
    for image, one, line, other in zip(images, told, lines, probabilities, strict=True):
        expected = {top["class"]: top["probability"] for top in one["top"]}
        assert other == pytest.approx(expected, abs=2e-3)  # features that half precision rounds the other way
        likeliest = max(expected, key=lambda c: expected[c])
        first = re.fullmatch(rf"{re.escape(str(image))}  (\w+) ([0-9.]+) %  .*", line)
        assert first is not None and first[1] == likeliest
        assert float(first[2]) / 100 == pytest.approx(expected[likeliest], abs=3e-3)


def test_it_holds_what_is_listed_and_no_path_of_this_machine(folder: Path, mini: dict[str, object]) -> None:
    made = exported(folder, "whole", {"name": "fedclip"}, mini)
    held = {str(p.relative_to(made)) for p in made.rglob("*") if p.is_file()}
    backbone = {"backbone/open_clip_config.json", "backbone/open_clip_model.safetensors", "backbone/fingerprints"}
    parts = ("__init__", "bit_depth", "dicom", "dicom_compression", "dicom_display", "image_transform", "other_formats")
    parts += ("jpeg_reduction",)
    model = {
        "adapter.pt2",
        "adapter.safetensors",
        "config.json",
        "encoder.py",
        "load.py",
        *(f"decoding/{name}.py" for name in parts),
        "decoding/folder_walk.py",
    }
    assert held == {"README.md"} | model | backbone | {f"visitors/{name}" for name in model}
    for path in made.rglob("*.*"):
        assert path.is_dir() or not any(str(p).encode() in path.read_bytes() for p in (folder, ROOT)), path
    config = json.loads((made / "config.json").read_text())
    assert config["classes"] == ["amber", "blue", "green"] and config["backbone"]["params"]["weights"] == "mini.pt"
    assert (made / "load.py").read_text().startswith('"""Classifies images')


@pytest.mark.parametrize(("method", "form"), [("fedmd", "file"), ("feddf", "local-dir")])
def test_it_holds_no_path_of_an_adapters_own_backbone(
    folder: Path, mini: dict[str, object], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, method: str, form: str
) -> None:
    if form == "local-dir":
        saved_to = exported(folder, "source", {"name": "zero_shot"}, mini) / "backbone"
        mini = {"name": "open_clip", "params": {"model": f"local-dir:{saved_to}"}}
    params = {"adapters": {"all": {}, "own": {"backbone": mini, "clients": ["flat-0"]}}}
    asked = experiment(
        folder / "images", method={"name": method, "params": params}, model={"backbone": {"name": "tiny"}},
        rounds=ROUNDS, public={"name": "shapes", "params": {"per_class": 3}},
        evaluate={"every": 0, "alone": False},
    )  # fmt: skip
    run = run_folder.save(embedded.run(asked, tmp_path), asked, tmp_path / "runs")
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{tmp_path / 'blobs'}")
    images = sorted((folder / "images").rglob("*.png"))[:1]
    for client in ("flat-0", "noisy-0"):
        exporting.export(str(run), tmp_path / client, client=client)
        assert [p.name for p in (tmp_path / client).rglob("*.*") if str(folder).encode() in p.read_bytes()] == []
    predict(tmp_path / "noisy-0", images)
    predict(tmp_path / "flat-0", images, f"--weights={folder / 'mini.pt' if form == 'file' else saved_to}")


def test_predict_reads_an_export_with_its_own_backbone_or_with_named_weights(
    folder: Path, mini: dict[str, object], capsys: pytest.CaptureFixture[str]
) -> None:
    made = exported(folder, "named", {"name": "fedavg"}, mini)
    images = sorted((folder / "images").rglob("*.png"))[:2]
    capsys.readouterr()
    predict(made, images)
    on_copy = capsys.readouterr().out
    predict(made, images, f"--weights={folder / 'mini.pt'}")
    from_export = capsys.readouterr().out
    predict(folder / "runs" / "named", images)
    assert capsys.readouterr().out == from_export == on_copy
    weights = made / "backbone" / "open_clip_model.safetensors"
    weights.write_bytes(weights.read_bytes()[:-4] + bytes([1, 2, 3, 4]))
    with pytest.raises(ConfigError, match="use the weights of the run"):
        predict(made, images)
    (made / "backbone" / "fingerprints").unlink()  # as in an export of 0.8
    with pytest.raises(ConfigError, match=r"mini\.pt"):
        predict(made, images)
    start = starting_model.read(starting_model.find(str(made), folder))
    assert (start.facts.run, start.facts.version) == ("named", 1), "a new run can start from an export"


def test_the_script_names_what_it_cannot_read_and_prints_any_class_on_any_console(gate: Path, tmp_path: Path) -> None:
    made = shutil.copytree(gate, tmp_path / "made")
    config = (made / "config.json").read_text(encoding="utf-8").replace('"blue"', '"Kröte 蛙"')
    (made / "config.json").write_text(config, encoding="utf-8")
    mine = tmp_path / "mine"
    mine.mkdir()
    for name, data in {"a.png": saved(Image.new("RGB", (9, 9), "blue")), "b.png": b"cut", "c.txt": b"notes"}.items():
        (mine / name).write_bytes(data)
    code, printed, said, _ = run_script(made / "load.py", "mine", cwd=tmp_path)
    assert code == 1 and printed.count("\n") == 1 and r"Kröte \u86d9 " in printed
    assert "cannot read mine/b.png: not an image" in said and "skipped, not an image: mine/c.txt" in said


def test_the_script_alone_says_how_it_is_used(gate: Path) -> None:
    done = subprocess.run([sys.executable, str(gate / "load.py")], capture_output=True, text=True, check=False)
    assert done.returncode == 1 and "python load.py IMAGE_OR_FOLDER" in done.stderr


def test_a_folder_that_is_there_is_not_touched(alone: Path, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="exists already"):
        exporting.export(str(alone), tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_what_cannot_be_exported_leaves_nothing(folder: Path, tmp_path: Path) -> None:
    toy = "tests.support.toys:ToyBackbone"
    run = ran(folder, "toy", {"name": "fedclip"}, {"name": toy})
    with pytest.raises(ConfigError, match="not a CLIP of open_clip"):
        exporting.export(str(run), tmp_path / "out" / "made", plugins=[toy])
    assert list((tmp_path / "out").iterdir()) == []


@pytest.mark.parametrize("run", ["nobody", "../up", "."])
def test_a_run_that_is_not_here_is_one_clear_line(run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ConfigError, match="there is no run, export or adapter file"):
        exporting.export(run, tmp_path / "made")


def test_a_published_backbone_is_named_by_its_tag_and_not_copied() -> None:
    published = {"model": "ViT-B-32", "pretrained": "laion2b_s34b_b79k"}
    assert _export.tag(Choice(name="open_clip", params=published)) == ("ViT-B-32", "laion2b_s34b_b79k")
    assert _export.tag(Choice(name="open_clip", params={**published, "weights": "own.pt"})) is None
    assert _export.tag(Choice(name="tiny")) is None
    call = ast.parse(f"create({bundle.load_arguments(('ViT-B-32', 'laion2b_s34b_b79k'))})", mode="eval").body
    assert isinstance(call, ast.Call)
    assert [ast.literal_eval(a) for a in call.args] == ["ViT-B-32"]
    assert {k.arg: ast.literal_eval(k.value) for k in call.keywords} == {"pretrained": "laion2b_s34b_b79k"}


def test_the_example_attaches_an_adapter_to_an_open_clip_model(
    gate: Path, folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    text = (ROOT / "docs/export.md").read_text()
    code = next(b for b in re.findall(r"^```python\n(.*?)^```$", text, re.DOTALL | re.MULTILINE) if "open_clip" in b)
    assert len([line for line in code.splitlines() if line.strip()]) <= 10
    shutil.copytree(gate, tmp_path / "exported")
    blue = next((folder / "images" / "flat" / "blue").iterdir())
    (tmp_path / "boat.png").write_bytes(blue.read_bytes())
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)  # as for a script that lies there
    capsys.readouterr()
    exec(compile(code, "export.md", "exec"), {})
    said = capsys.readouterr().out.split()[0]
    predict(folder / "runs" / "gate", [Path("boat.png")])
    assert capsys.readouterr().out.split()[1] == said


# --- models of clients' own


@pytest.fixture(scope="module")
def alone(folder: Path) -> Path:
    """The result of a run in which every client keeps what it learns."""
    method = {"name": "local_only", "params": {"epochs": 5, "lr": 0.05}}
    return ran(folder, "alone", method, {"name": "tiny"})


def test_a_clients_own_model_is_exported_and_as_accurate_as_the_report_says(
    alone: Path, folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{folder / 'alone' / 'blobs'}")
    which, included = exporting.export(str(alone), tmp_path / "made", group="all").splitlines()
    assert "untrained" in which and included == model_card.PERSONAL_INCLUDED
    assert {p.name for p in (tmp_path / "made" / "clients").iterdir()} == {"flat-0", "noisy-0"}
    asked = experiment(folder / "images")
    assert asked.data is not None
    owners = read_owners(asked.data, seed=asked.seed, cache=folder)
    final = read_report(alone / "report.json").accuracy.final
    for name, accuracy in final.items():
        own = tmp_path / "made" / "clients" / name
        chosen = owners.find(name).images.take(owners.find(name).parts.test)
        capsys.readouterr()
        predict(own, chosen.paths, "--json")
        told = json.loads(capsys.readouterr().out)["images"]
        right = [i["top"][0]["class"] == chosen.classes[k] for i, k in zip(told, chosen.labels, strict=True)]
        assert sum(right) / len(right) == pytest.approx(accuracy, abs=1e-6)
    _, probabilities = stranger(own / "load.py", list(chosen.paths), tmp_path)  # of the last client
    for one, other in zip(told, probabilities, strict=True):
        assert other == pytest.approx({t["class"]: t["probability"] for t in one["top"]}, abs=2e-3)
    page = (tmp_path / "made" / "README.md").read_text()
    assert "clients/OWNER/" in page and model_card.PERSONAL_INCLUDED in page
    clients = [tmp_path / "made" / "clients" / name / "adapter.safetensors" for name in ("flat-0", "noisy-0")]
    first, second = (read_adapter(path) for path in clients)
    assert set(first.tensors) == {"private.weight", "private.bias"} and first.facts.client == "flat-0"
    assert not torch.equal(first.tensors["private.weight"], second.tensors["private.weight"])
    assert read_adapter(tmp_path / "made" / "adapter.safetensors").tensors == {}


def test_the_model_of_one_client_is_exported_alone(
    alone: Path, folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{folder / 'alone' / 'blobs'}")
    exporting.export(str(alone), tmp_path / "made", client="flat-0")
    assert read_adapter(tmp_path / "made" / "adapter.safetensors").facts.client == "flat-0"
    assert not (tmp_path / "made" / "clients").exists()
    page = (tmp_path / "made" / "README.md").read_text()
    assert "the personal model of flat;" in page and model_card.PERSONAL_MISSING not in page


@pytest.mark.parametrize("name", ["another", "alone"])
def test_where_the_clients_own_models_do_not_lie_it_is_said(
    alone: Path, folder: Path, tmp_path: Path, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = experiment(
        folder / "images", method={"name": "local_only"}, rounds=ROUNDS, seed=1, evaluate={"alone": False}
    )
    embedded.run(asked, tmp_path, name=name)  # under the same name too it is another run
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{tmp_path / 'blobs'}")
    exporting.export(str(alone), tmp_path / "made", group="all")
    assert model_card.PERSONAL_MISSING in (tmp_path / "made" / "README.md").read_text()
    assert not (tmp_path / "made" / "clients").exists()
