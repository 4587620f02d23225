"""Exports the result of a run as a folder that needs torch and open_clip, but not Quorate."""

import contextlib
import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

import torch
from pydantic import ValidationError

from quorate.compute.standard_settings import standard_settings
from quorate.compute.tensors import size
from quorate.data.encoding.backbone_input import min_side
from quorate.infra import settings
from quorate.infra.disk.file_status import exists
from quorate.infra.runtime import connect_blobs
from quorate.learning.inference import adapter_file, onnx_model
from quorate.learning.inference.adapter_file import Adapter
from quorate.learning.inference.classifier import Classifier, attached
from quorate.models import _block_statistics, _export
from quorate.models._export import TANH
from quorate.models._fit import RESIZE_MODES, fit_of
from quorate.orchestrator.storage import _lineage, declined_models, run_folder
from quorate.orchestrator.storage.journal import read_journal
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.orchestrator.storage.outages import warn_once
from quorate.orchestrator.storage.run_folder import read_report
from quorate.orchestrator.storage.snapshots import is_snapshot
from quorate.reports._protection import EXACT_AT_SITE, has_exact_figures
from quorate.reports.attachments import attached_to
from quorate.schemas.adapter import PERSONAL, AdapterFacts
from quorate.schemas.advice import Flag
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.experiment import Fit
from quorate.schemas.messages import VISITORS
from quorate.use import backbone_copy
from quorate.use.client_model import CLIENTS, has_personal_models, personal_adapters
from quorate.use.description import CONFIG, DECLINED, KEY, Source, describe, scored_model
from quorate.use.export import _self_check, decoding_copy, model_card, tuned_files
from quorate.use.export.export_copy import copy_export
from quorate.use.export.onnx_files import write_onnx
from quorate.use.open_model import Opened, open_file, site_weights
from quorate.use.result_lookup import without_own_figures

SIBLINGS = '''
here = pathlib.Path(__file__).resolve().parent

def sibling(name):
    """Import a module of this folder, even if your program or another export has that name too."""
    package = globals().get("__package__")
    folders = getattr(sys.modules.get(package), "__path__", ())
    if set(map(os.path.realpath, folders)) != {str(here)}:  # the folder is no package yet
        package = "export_" + hashlib.sha256(bytes(here)).hexdigest()[:16]
        spec = importlib.machinery.ModuleSpec(package, None, is_package=True)
        spec.submodule_search_locations.append(str(here))
        sys.modules.setdefault(package, importlib.util.module_from_spec(spec))
    return importlib.import_module(package + "." + name)

class ShortNames:
    """Lets your program say `import decoding` too, unless it has such a module of its own."""
    def find_spec(self, name, path=None, target=None):
        if name in ("decoding", "encoder", "towers"):
            return importlib.machinery.PathFinder.find_spec(name, [str(here)])

sys.meta_path.append(ShortNames())
'''
"""How load.py and vectors.py import the modules beside them. Programs may rely on the short names, because earlier
exports put their folder on `sys.path`."""

LOAD = '''"""Classifies images with CLIP and this adapter: python load.py IMAGE_OR_FOLDER...{usage}"""
import hashlib, importlib.machinery, importlib.util, json, os, pathlib, sys

if len(sys.argv) == 1:
    sys.exit(__doc__)
os.environ.setdefault("HF_HUB_DISABLE_TELEMETRY", "1")  # open_clip loads the hub's client
import open_clip, torch
{siblings}
decode = sibling("decoding").decode
find_images = sibling("decoding").find_images
encode = sibling("encoder").encode

config = json.loads((here / "config.json").read_text(encoding="utf-8"))
classes, thresholds = config["classes"], config.get("thresholds")
clip, preprocess = open_clip.create_model_from_pretrained({backbone}){activation}
adapter = torch.export.load(here / "adapter.pt2").module()  # {input} -> {output}
flags = torch.export.load(here / "flags.pt2").module() if config["flags"] else None
{texts}
def answer(path):
    """The probabilities of the classes, and each flag of the model by name."""
    image = preprocess(decode(path.read_bytes()))[None]
    with torch.no_grad():
        x = {argument}
        probabilities = {result}
        found = flags(x, probabilities) if config["flags"] else {{}}
    return probabilities[0].tolist(), {{name: bool(flag) for name, flag in found.items()}}

def classify(path):
    return answer(path)[0]

for stream in (sys.stdout, sys.stderr):
    stream.reconfigure(errors="backslashreplace")  # for letters that the console cannot show
if (which := config.get("description")) and not which["is_scored"]:
    print(f"note: this is {{which['model']}}; {{which['score']}}", file=sys.stderr)
images, others = find_images(sys.argv[1:])
unreadable = 0
for path in images:
    try:
        probabilities, flagged = answer(path)
    except (OSError, ValueError) as error:
        unreadable += 1
        print(f"cannot read {{path}}: {{error}}", file=sys.stderr)
        continue
    count = max(3, sum(p > 0.5 for p in probabilities))  # an image may have several labels
    most_likely = sorted(zip(probabilities, classes, strict=True), reverse=True)[:count]
    cells = [f"{{label}} {{100 * p:.1f}} %" for p, label in most_likely]
    if thresholds and config.get("objective") == "multi_label":
        ranked = sorted(zip(probabilities, thresholds, classes), key=lambda own: -own[0])
        above = [f"{{c}} {{100 * p:.1f}} % > {{100 * t:.1f}}" for p, t, c in ranked if p > t]
        below = [f"{{c}} {{100 * p:.1f}} % < {{100 * t:.1f}}" for p, t, c in ranked[:3] if p <= t]
        cells = [f"labels: {{', '.join(above) or 'none'}}"]
        cells += [f"not: {{', '.join(below)}}"] if below else []
    elif thresholds:
        labels = [label for label, p, least in zip(classes, probabilities, thresholds) if p > least]
        cells.append(f"labels: {{', '.join(labels) or 'none'}}")
    print(path, *cells, *(name for name in flagged if flagged[name]), sep="  ")
for path in others:
    print(f"skipped, not an image: {{path}}", file=sys.stderr)
if unreadable:
    sys.exit(1)
'''
"""The program in an export. It needs open_clip and torch and works for any method. `decoding` is a copy of the modules
that read images in training, and `encoder` of the one that encodes them."""

TEXTS = """
while "--text" in sys.argv[:-1]:
    at = sys.argv.index("--text")
    classes.append(sys.argv[at + 1])
    del sys.argv[at : at + 2]
if len(classes) < 2:
    sys.exit(__doc__)
try:
    tokenizer = open_clip.get_tokenizer({name})
except ImportError:
    sys.exit("the tokenizer of this model needs: pip install 'transformers[sentencepiece]'")
with torch.no_grad():
    texts = clip.eval().encode_text(tokenizer(classes), normalize=True)
"""
"""The part of load.py that reads the texts to choose from, for a model that was trained on captions."""

VECTORS = '''"""Vectors of images and texts. Their dot products are the scores of a search."""
import hashlib, importlib.machinery, importlib.util, json, os, pathlib, sys

os.environ.setdefault("HF_HUB_DISABLE_TELEMETRY", "1")  # open_clip loads the hub's client
import open_clip, torch
{siblings}
decode = sibling("decoding").decode
encode = sibling("encoder").encode

config = json.loads((here / "config.json").read_text(encoding="utf-8"))
clip, preprocess = open_clip.create_model_from_pretrained({backbone}){activation}
tokenizer = open_clip.get_tokenizer({name})
adapter = torch.export.load(here / "adapter.pt2").module()
text_side = {text_side}

def embed_images(files):
    """A vector for each image file, float32 (files, {dim})."""
    def embed(batch):
        image = torch.stack([preprocess(decode(pathlib.Path(file).read_bytes())) for file in batch])
        return adapter({argument}) / config["logit_scale"]
    return in_batches(embed, files)

def embed_texts(texts):
    """A unit vector for each text, float32 (texts, {dim}). The tokenizer cuts texts that are too long."""
    return in_batches(lambda batch: text_side(clip.eval().encode_text(tokenizer(batch), normalize=True)), texts)

@torch.no_grad()
def in_batches(embed, items, size=32):
    items = [items] if isinstance(items, (str, os.PathLike)) else list(items)
    batches = [embed(items[start : start + size]) for start in range(0, len(items), size)]
    return torch.cat([torch.zeros(0, {dim}), *batches]).numpy()
'''
"""vectors.py, a module in the export of a model that was trained on captions."""

INPUT = {
    True: ("raw features", "encode(clip.eval(), image, config['inner_block_numbers'])"),
    False: ("images", "image"),
}
"""The input of `adapter.pt2` and how load.py makes it from an image, by whether the method learns from features."""


@standard_settings()
def export_file(file: Path, wanted: Wanted, to: Path, *, onnx: bool = False, single_output: bool = False) -> str:
    """Write the folder completely or not at all. Returns its notes on the models and on exact figures, a line each.

    file: as `find_result` has found it. Without a client, the export has the shared model and all personal ones,
    but after a private run nothing that a site has measured on its images.
    onnx: add model.onnx. single_output: leave the flags out of it. Raises ConfigError, OSError.
    """
    if single_output and not onnx:
        raise ConfigError("only the ONNX model can have a single output", hint="add " + Flag("onnx"))
    check_target(to)
    if onnx:
        onnx_model.require_libraries()
    write = _export_opened if run_folder.is_of_run_folder(file) else copy_export
    if wanted.is_implied:
        wanted = replace(wanted, client=None, is_implied=False)
    with site_weights(wanted), TemporaryDirectory(prefix="quorate-") as folder:
        if not wanted.client and (refused := declined_models.refusal(wanted, file)):  # the copy below has no scores
            raise refused
        opened = open_file(file if wanted.client else without_own_figures(file, Path(folder)), wanted)
        opened.require_scored()
        if not wanted.client:
            opened = replace(opened, has_declined=declined_models.has_declined(file))
        notes = write(opened, to, onnx=onnx, single_output=single_output)
    return "\n".join(filter(None, [*opened.notes_on_choice, notes]))


def check_target(to: Path) -> None:
    """Raises ConfigError unless the folder of an export is new."""
    if exists(to):
        raise ConfigError(f"{to} exists already", hint="name a new folder")


@contextmanager
def new_export(opened: Opened, to: Path, lineage: object, clients: dict[str, Adapter] | None = None) -> Iterator[Path]:
    """A temporary folder with all files of a model but its card. After the block, it is checked and moved to `to`."""
    model, tag = opened.classifier, _export.tag(opened.adapter.facts.backbone)
    with run_folder.atomic_folder(to) as part:
        if tag is None:
            _export.write(model.features.backbone, part / backbone_copy.FOLDER)
            backbone_copy.record(opened.adapter.facts, part)
        _write_all(part, opened, clients or {}, lineage)
        tuned_files.write(model, _shown(opened.adapter.facts), part)
        yield part
        if not (tag and opened.wanted.weights):  # load.py would download the tag, perhaps on a machine without internet
            _self_check.check(part, model)


def _export_opened(opened: Opened, to: Path, *, onnx: bool, single_output: bool) -> str:
    adapter = opened.adapter.for_predicting()
    model = opened.classifier
    wanted = opened.wanted
    report, events = read_report(opened.file.parent / run_folder.REPORT), read_journal(opened.file.parent)
    environment, tag = settings.read(), _export.tag(adapter.facts.backbone)
    is_personal = wanted.client is None and not report.privacy and has_personal_models(adapter.facts.method.name)
    are_stored = is_personal and not is_snapshot(events)
    clients = personal_adapters(adapter, events, connect_blobs(environment, warn_once)) if are_stored else {}
    for name, own in clients.items():
        if own.facts.backbone != adapter.facts.backbone:  # an export holds only one
            raise ConfigError(f"{name} has its own backbone", hint="export one owner at a time, with " + Flag("owner"))
    ancestors = _lineage.lineage(adapter.facts.run, adapter.facts.version, events)
    lineage = [run.model_dump(mode="json") for run in ancestors]
    attached = attached_to(opened.file.parent)
    with new_export(opened, to, lineage, clients) as part:
        difference = write_onnx(opened, part, single_output=single_output) if onnx else None
        card = model_card.CardData(
            _shown(adapter.facts), report, tuple(events), tag, size(adapter.tensors), is_personal, tuple(clients),
            model.module.cached, difference, fit_of(_export.preprocessing(model.features.backbone)),
            is_for_visitors=wanted.group == VISITORS and not adapter.facts.group,
            onnx_flags=() if single_output else model._flags.names,
            needs_transformers=_export.needs_transformers(model.features.backbone), description=opened.description,
            tuned_files=tuple(tuned_files.rows(model)), has_text_side=model.text_side is not None,
            in_other_libraries=tuple(tuned_files.section(model, _shown(adapter.facts))),
            has_own_temperature=f"{PERSONAL}temperature" in adapter.tensors,
            attached=attached, model=scored_model(opened.adapter, opened.file, wanted) if attached.results else None,
        )  # fmt: skip
        (part / "README.md").write_text(model_card.write(card), encoding="utf-8")
    is_exact = has_exact_figures(first(events, StartedEvent), model_card.exported(card))
    return "\n".join(filter(None, [card.personal_note, EXACT_AT_SITE if is_exact else ""]))


def _write_all(folder: Path, opened: Opened, clients: dict[str, Adapter], lineage: object) -> None:
    """Write the model, and below it the personal models and the one for visitors."""
    adapter, model = opened.adapter, opened.classifier
    tag, fit = _export.tag(adapter.facts.backbone), adapter.facts.fit
    source = Source.of(opened.file, adapter.facts.version, opened.wanted)
    warning = {DECLINED: True} if opened.has_declined and not adapter.facts.adaptations else {}
    _write(folder, adapter, model, load_arguments(tag, fit=fit), _origin(adapter, source, lineage) | warning)
    others = {Path(CLIENTS, name): own for name, own in clients.items()}
    if adapter.facts.has_visitors:
        others[Path(VISITORS)] = adapter_file.of_group(adapter, VISITORS)
    for path, other in others.items():
        arguments = load_arguments(tag, "../" * len(path.parts), fit)
        wanted = replace(opened.wanted, group=None if other.facts.client else VISITORS)
        origin = _origin(other, replace(source, wanted=wanted), lineage)
        _write(folder / path, other, attached(other, model.features, wanted.plugins), arguments, origin)


def _origin(adapter: Adapter, source: Source, lineage: object) -> dict[str, object]:
    """The entries of config.json that say which model this is. The exact scores of a private run stay in the card."""
    is_private = source.started.experiment.get("privacy")
    description = describe(adapter, replace(source, report=None) if is_private else source)
    return {"lineage": lineage, KEY: description.model_dump() if description else None}


def load_arguments(tag: tuple[str, str] | None, up: str = "", fit: Fit | None = None) -> str:
    """The arguments with which load.py calls open_clip. up: the path from load.py to the folder with `backbone`.

    fit: that of the run. Only a tag needs it, because the folder has it in its config.
    """
    mode = f", image_resize_mode={RESIZE_MODES[fit]!r}" if fit else ""
    return f"{tag[0]!r}, pretrained={tag[1]!r}{mode}" if tag else f"""f"local-dir:{{here / '{up}backbone'}}\""""


def _write(folder: Path, adapter: Adapter, model: Classifier, arguments: str, more: dict[str, object]) -> None:
    """Write one model: as a program, as tensors, and with load.py. more: the last entries of config.json."""
    adapter = adapter.for_predicting()
    facts = _shown(adapter.facts)
    config = facts.model_dump(mode="json")
    config |= {"feature_size": model._image_features.backbone.dim, "logit_scale": model.features.scale()}
    config |= {"inner_block_numbers": model._blocks, "flags": model._flags.names}
    config["preprocess"] = _export.preprocessing(model.features.backbone)
    config |= more
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "adapter.pt2").write_bytes(model.program())
    if model._flags.names:
        probabilities = torch.zeros(2, len(model.facts.classes))
        (folder / "flags.pt2").write_bytes(model._exported(model._flags, model._example, probabilities))
    if model.text_side is not None:
        features = torch.eye(2, model.features.backbone.dim)
        (folder / "text_side.pt2").write_bytes(model._exported(model.text_side, features))
    (folder / run_folder.ADAPTER).write_bytes(adapter_file.serialise(facts, adapter.tensors))
    (folder / CONFIG).write_text(json.dumps(config, indent=2, ensure_ascii=False) + "\n", encoding="utf-8")
    programs = _programs(model, arguments)
    if _export.needs_towers(model.features.backbone) and not _export.tag(adapter.facts.backbone):
        (folder / "towers.py").write_text(_export.towers_source(model.features.backbone), encoding="utf-8")
        programs = {name: _with_towers(program) for name, program in programs.items()}
    for name, program in programs.items():
        (folder / name).write_text(program, encoding="utf-8")
    shutil.copyfile(_block_statistics.__file__, folder / "encoder.py")
    decoding_copy.write(folder, min_side(model.features.backbone))


def _with_towers(program: str) -> str:
    program = program.replace("\ndecode = ", '\ntowers = sibling("towers")\ndecode = ')
    return program.replace("open_clip.create_model", "towers.create_model")


def _programs(model: Classifier, arguments: str) -> dict[str, str]:
    """The text of load.py, and for a model of captions that of vectors.py."""
    content, argument = INPUT[model.module.cached]
    activation = TANH if _export.needs_tanh(model.features.backbone) else ""
    parts = {"backbone": arguments, "activation": activation, "input": content, "argument": argument}
    parts["siblings"] = SIBLINGS
    if model.facts.objective != "captions":
        return {"load.py": LOAD.format(usage="", output="probabilities", texts="", result="adapter(x)", **parts)}
    name = arguments.partition(", pretrained=")[0]
    side = "torch.nn.Identity()" if model.text_side is None else 'torch.export.load(here / "text_side.pt2").module()'
    texts = TEXTS.format(name=name) + ("" if model.text_side is None else f"    texts = {side}(texts)\n")
    result = "(adapter(x) @ texts.T).softmax(dim=1)"
    return {
        "load.py": LOAD.format(usage=model_card.TEXTS_USAGE, output="embeddings", texts=texts, result=result, **parts),
        "vectors.py": VECTORS.format(name=name, text_side=side, dim=model.embed_texts([]).shape[1], **parts),
    }


def _shown(facts: AdapterFacts) -> AdapterFacts:
    """The facts without the folders of the run's backbone and of the adapters' own ones."""
    method = facts.method.model_copy(deep=True)
    adapters = method.params.get("adapters")
    for adapted in adapters.values() if isinstance(adapters, dict) else ():
        with contextlib.suppress(KeyError, TypeError, ValidationError):  # it has no backbone with parameters
            adapted["backbone"] = _without_folders(Choice.model_validate(adapted["backbone"])).model_dump()
    return facts.model_copy(update={"backbone": _without_folders(facts.backbone), "method": method})


def _without_folders(backbone: Choice) -> Choice:
    """The choice with only the file name of each path, so that the export does not show where files lay."""
    params = dict(backbone.params)
    if str(params.get("model")).startswith("local-dir:"):  # which is valid only with an absolute path
        params["weights"] = params.pop("model").removeprefix("local-dir:")
    paths = {name: Path(v).name for name, v in params.items() if isinstance(v, str) and Path(v).is_absolute()}
    return Choice(name=backbone.name, params=params | paths)
