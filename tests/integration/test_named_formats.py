"""The formats of labelling tools give only the labels that somebody gave, to every reader."""

import csv
import json
import sys
from pathlib import Path
from urllib.parse import quote

import pytest

from quorate import DataError
from quorate.data.reading import formats
from quorate.discovery.options import Question
from quorate.workers.execution.site import read_site
from tests.support.layouts import answered, few_pictures, found_unasked, photos, run_init, table, texts
from tests.support.product import read_images

__all__ = ["few_pictures"]

KINDS = ("box", "disc", "wedge")
NUMBERS = range(30)
SKIPPED = (0, 7)
TRUTH = {f"{i}.png": {KINDS[i % 3]} for i in NUMBERS}
ANSWERED = {f"{i}.png": {KINDS[i % 3]} for i in NUMBERS if i not in SKIPPED}


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def labels(images):
    names = images.texts or [[images.classes[i]] for i in images.labels]
    return {path.name: set(own) for path, own in zip(images.paths, names, strict=True)}


def read_by_all(file):
    """The labels that `init` finds in the folder and in the file, and that a site finds."""
    run_init("data", "--site")
    at_site = read_images(read_site(Path("site.yaml")).data, Path("cache"))
    first, *others = map(labels, (found_unasked("data").images, found_unasked(file).images, at_site))
    assert others == [first, first]
    return first


def wrong(i):
    return KINDS[i % 3 - 1]


def save(file, value):
    Path(file).write_text("\n".join(map(json.dumps, value)) if file.endswith("jsonl") else json.dumps(value))
    return file


def annotation(kinds, person=1, control="kind", **more):
    result = {"from_name": control, "to_name": "image", "type": "choices", "value": {"choices": kinds}}
    return {"id": 1, "completed_by": person, "result": [result], "was_cancelled": False} | more


def tasks(annotations):
    photos("data/photos/{i}.png", i=NUMBERS)
    data = ({"image": f"/data/local-files/?d=photos/{i}.png", "label": wrong(i)} for i in NUMBERS)
    rows = [
        {"data": own, "annotations": annotations(i), "predictions": [annotation([wrong(i)])]}
        for i, own in enumerate(data)
    ]
    return save("data/project.json", rows)


def test_label_studios_skipped_tasks_predictions_and_prefilled_labels_give_none():
    file = tasks(lambda i: [annotation([wrong(i)], was_cancelled=True) if i in SKIPPED else annotation([KINDS[i % 3]])])
    assert read_by_all(file) == ANSWERED


REGION = {"from_name": "label", "value": {"x": 1, "y": 1, "choices": ["box"]}}


@pytest.mark.parametrize("odd", [{"result": []}, {"result": [REGION]}, {"reviews": [{"accepted": False}]}])
def test_label_studios_empty_regional_and_rejected_annotations_give_none(odd):
    file = tasks(lambda i: [annotation([KINDS[i % 3]], control="label") | (odd if i in SKIPPED else {})])
    assert read_by_all(file) == ANSWERED


def test_label_studios_taxonomy_gives_its_leaves():
    file = tasks(
        lambda i: [
            {
                "result": [
                    {
                        "from_name": "t",
                        "value": {
                            "taxonomy": [["shape", KINDS[i % 3]]],
                        },
                    }
                ],
                "bbox": 0,
            }
        ]
    )
    assert read_by_all(file) == TRUTH


@pytest.mark.parametrize("file", ["data/min.json", "data/export.csv", "data/full.json"])
def test_every_export_of_label_studio_gives_the_same_leaves(file):
    photos("data/{i}.png", i=NUMBERS)
    trees = [{"taxonomy": [["shape", KINDS[i % 3]]]} for i in NUMBERS]
    data = [{"image_to_label": f"/data/local-files/?d={i}.png"} for i in NUMBERS]
    if file.endswith("csv"):
        rows = ([*own.values(), json.dumps([tree])] for own, tree in zip(data, trees, strict=True))
        with open(file, "w", newline="") as out:
            csv.writer(out).writerows([["image_to_label", "t"], *rows])
    elif "min" in file:
        save(file, [own | {"t": [tree]} for own, tree in zip(data, trees, strict=True)])
    else:
        results = ([{"result": [{"from_name": "t", "value": tree}]}] for tree in trees)
        save(file, [{"data": own, "annotations": result} for own, result in zip(data, results, strict=True)])
    assert read_by_all(file) == TRUTH


@pytest.mark.parametrize("is_open", [True, False])
def test_a_prefilled_label_does_not_answer_for_an_annotator(is_open):
    photos("data/{i}.png", i=NUMBERS)
    answers = {i: f"{i + 1},{KINDS[i % 3]}" for i in NUMBERS} | dict.fromkeys(SKIPPED, "," if is_open else "99,")
    table(
        "data/export.csv",
        "annotation_id,choice,image,label",
        *(f"{answers[i]},{i}.png,{KINDS[i % 3]}" for i in NUMBERS),
    )
    assert labels((found_unasked("data") if is_open else answered("data", answer=1)).images) == ANSWERED


def test_label_studios_annotators_must_agree():
    file = tasks(lambda i: [annotation([KINDS[i % 3]]), annotation([wrong(i) if i in SKIPPED else KINDS[i % 3]], 2)])
    assert read_by_all(file) == ANSWERED


def test_label_studios_several_choices_are_several_labels():
    file = tasks(lambda i: [] if i in SKIPPED else [annotation([KINDS[i % 3], "small"][: 1 + i % 2])])
    assert read_by_all(file) == {
        name: own | ({"small"} if int(name[:-4]) % 2 else set()) for name, own in ANSWERED.items()
    }


@pytest.mark.parametrize("separator", ["/", "\\"])
def test_label_studios_folders_are_decoded(separator):
    places = [["photos", f"Ward {'AB'[i % 2]}", f"{i // 2}.png"] for i in NUMBERS]
    expected = {photos("/".join(["data", *own]))[0].absolute(): KINDS[i % 3] for i, own in enumerate(places)}
    rows = (f"{i},1,{KINDS[i % 3]},/data/local-files/?d={quote(separator.join(own))}" for i, own in enumerate(places))
    table("data/export.csv", "annotation_id,annotator,choice,image", *rows)
    assert found_unasked("data/export.csv").labels() == expected


def test_a_prefilled_column_beside_the_annotators_is_asked_about():
    photos("data/{i}.png", i=NUMBERS)
    rows = (
        f"{i},{KINDS[i % 3]},/data/local-files/?d={i}.png,{wrong(i) if i in SKIPPED else KINDS[i % 3]}" for i in NUMBERS
    )
    table("data/export.csv", "annotation_id,choice,image,label", *rows)
    with pytest.raises(Question, match="'label' and 'choice'"):
        found_unasked("data")
    assert labels(answered("data", answer=1).images) == TRUTH


@pytest.mark.parametrize("has_options", [False, True])
def test_prodigys_rejected_and_ignored_suggestions_give_no_label(has_options):
    photos("data/{i}.png", i=NUMBERS)
    answers = dict.fromkeys(NUMBERS, "accept") | dict(zip(SKIPPED, ("reject", "ignore"), strict=True))
    rows = [{"image": f"{i}.png", "label": KINDS[i % 3], "answer": answers[i], "_input_hash": i} for i in NUMBERS]
    if has_options:
        rows = [
            row | {"accept": [row["label"]], "label": "", "path": row["image"], "image": "data:," + "A" * 10**5 * 2}
            for row in rows
        ]
    assert read_by_all(save("data/answers.jsonl", rows)) == ANSWERED


def test_a_label_that_open_images_verified_as_absent_is_absent():
    photos("data/images/{i:016x}.png", i=NUMBERS)
    rows = [f"{i:016x},verification,/m/{wrong(i)[0]},0" for i in NUMBERS]
    rows += [f"{1:016x},verification,/m/{wrong(1)[0]},1"]
    rows += [f"{i:016x},verification,/m/{KINDS[i % 3][0]},1" for i in NUMBERS if i not in SKIPPED]
    table("data/labels.csv", "ImageID,Source,LabelName,Confidence", *rows)
    table("data/class-descriptions.csv", "", *(f"/m/{kind[0]},{kind}" for kind in KINDS))
    assert read_by_all("data/labels.csv") == {
        f"{i:016x}.png": ANSWERED.get(f"{i}.png", set()) for i in NUMBERS if i != 1
    }


def test_other_names_than_the_ids_of_open_images_need_their_paths():
    photos("data/card2/{i}.png", i=NUMBERS)
    table("data/labels.csv", "ImageID,LabelName,Confidence", "card1/{i}.png,{c},1", i=NUMBERS)
    with pytest.raises(Question, match="--match name"):
        found_unasked("data/labels.csv")


def test_the_guesses_of_open_images_model_are_refused():
    photos("data/{i}.png", i=NUMBERS)
    table("data/labels.csv", "ImageID,Source,LabelName,Confidence", "{i},machine,{c},0.7", i=NUMBERS)
    with pytest.raises(DataError, match=r"row 2: .*0\.7"):
        found_unasked("data")


def test_fiftyones_numbers_get_their_names():
    photos("data/data/{i}.png", i=NUMBERS)
    value = {"classes": KINDS, "labels": {i: None if i in SKIPPED else i % 3 for i in NUMBERS}}
    assert read_by_all(save("data/labels.json", value)) == ANSWERED
    value["labels"][3] = -1
    with pytest.raises(DataError, match="-1 is none of its 3 classes"):
        found_unasked(save("data/labels.json", value))


def test_fiftyones_folder_for_images_without_a_label_is_no_class():
    for i in NUMBERS:
        photos(f"data/{'_unlabeled' if i in SKIPPED else KINDS[i % 3]}/{i}.png")
    assert labels(found_unasked("data").images) == ANSWERED


@pytest.mark.parametrize("words", [[], ["--role", "class=folder2"]])
def test_the_lists_of_domainnet_give_the_names_and_the_published_split(words):
    for domain in ("clipart", "real"):
        lines = [f"{domain}/{KINDS[i % 3]}/{domain}_{i}.png {i % 3}" for i in NUMBERS]
        for line in lines:
            photos(f"data/{line.split()[0]}")
        table(f"data/{domain}_train.txt", "", *lines[:21])
        table(f"data/{domain}_test.txt", "", *lines[21:])
    result = found_unasked("data", *words)
    assert result.images.classes == KINDS and all(path.parent.name == own for path, own in result.labels().items())
    assert len(result.images) == 60 and {int(path.stem.split("_")[1]) for path in result.files("test")} == {
        *range(21, 30)
    }


@pytest.mark.parametrize("file", ["data/tags.json", "data/tags.xml"])
def test_a_new_format_is_one_file(file, monkeypatch, request):
    texts("mine/tagger.py", "")
    Path("mine/tagger.py").write_text(
        "from quorate.data.reading.document import Export\n"
        "import json\n"
        "def read(document):\n"
        "    if b'tagger' in document.data:\n"
        "        return Export('Tagger', [own for own in json.loads(document.data) if own['tagger']], 'src', 'tag')\n"
    )
    monkeypatch.setattr(formats, "__path__", [*formats.__path__, str(Path("mine").absolute())])
    formats._readers.cache_clear()
    request.addfinalizer(formats._readers.cache_clear)
    request.addfinalizer(lambda: sys.modules.pop(f"{formats.__name__}.tagger", None))
    photos("data/{i}.png", i=NUMBERS)
    rows = [{"src": f"{i}.png", "tag": KINDS[i % 3], "tagger": i not in SKIPPED} for i in NUMBERS]
    assert read_by_all(save(file, rows)) == ANSWERED
