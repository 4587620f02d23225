"""The page of `quorate label` in a real browser, from a flat folder up to a trained model."""

import json
import re
import shlex
import signal
import sys
import threading
from contextlib import closing, contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from random import Random

import pytest
from PIL import Image
from playwright.sync_api import expect

from quorate import StoreError
from quorate.use.labelling import learner
from quorate.use.labelling.log_file import LogFile
from tests.stack.browser import WITHIN_S
from tests.stack.servers import eventually
from tests.support.fork_server import Forked, clean_environment
from tests.support.label_page import answers_in, numbered, served
from tests.support.product import Features
from tests.support.site_federation import command
from tests.support.toys import COLOURS, paint

MARKUP = "<img src=x onerror=alert(1)>"
RED = """(image) => {
  const context = new OffscreenCanvas(1, 1).getContext("2d");
  context.drawImage(image, 0, 0, 1, 1);
  return context.getImageData(0, 0, 1, 1).data[0];
}"""
KEYS = "(keys) => keys.forEach((key) => document.dispatchEvent(new KeyboardEvent('keydown', key)))"
"""Presses keys so fast that the browser paints nothing between them."""


@pytest.fixture
def page(browser):
    """It must raise no error, and ask nothing of another machine."""
    problems = []
    with closing(browser.new_context()) as context:
        context.set_default_timeout(1000 * WITHIN_S)
        context.on("request", lambda request: "//127.0.0.1:" in request.url or problems.append(request.url))
        context.on("weberror", lambda error: problems.append(error.error.message))
        yield context.new_page()
    assert problems == []


@pytest.fixture
def folder(tmp_path):
    return numbered(tmp_path / "images", 8)


def look(page):
    """Wait until the page takes an answer. On a busy machine, a slow save would block it."""
    page.locator("#saved", has_text="All saved").wait_for()
    page.locator("#view[aria-busy=false]").wait_for()


def seen(page):
    """The file whose pixels the page shows."""
    look(page)
    return f"{page.locator('#view img').evaluate(RED)}.png"


def press(page, *keys):
    """Answer, and return the file that was on the screen."""
    name = seen(page)
    for key in keys:
        page.keyboard.press(key)
    return name


def saved_answers(page, folder):
    expect(page.locator("#saved")).to_contain_text("All saved")
    return answers_in(folder)


def test_three_commands_lead_from_a_flat_folder_to_a_trained_model(page, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    classes = ["north", "south", "west"]  # no model can guess these without the labels
    truth = flat_folder(tmp_path / "photos", classes)
    log = tmp_path / "log"
    words = ["label", "photos", "--classes", ",".join(classes), "--backbone", "tiny", "--port", "0", "--no-browser"]
    with log.open("w") as out:
        process = Forked([sys.executable, "-m", "quorate", *words], clean_environment(), tmp_path, out, out)
    try:
        eventually(lambda: "ssh -L" in log.read_text() or process.poll() is not None, "the server starts")
        address = re.search(r"http://127.0.0.1:\d+/\w{32}/", log.read_text())
        assert address, log.read_text()
        page.goto(address[0])
        page.click("#name")
        given = {}
        for _ in range(40):
            look(page)
            name = page.inner_text("#name")
            given[name] = truth[name]
            page.keyboard.press(str(classes.index(truth[name]) + 1))
        assert saved_answers(page, tmp_path / "photos") == given and len(given) == 40
        expect(page.locator("#tested")).to_contain_text("8 random images")
        expect(page.locator("#interval")).to_have_text(re.compile(r"\d+ to \d+ %"))
        init, run = (shlex.split(line)[1:] for line in page.text_content("#commands").splitlines())
        process.send_signal(signal.SIGINT)
        assert process.wait(WITHIN_S) == 0 and "Traceback" not in log.read_text(), log.read_text()
    finally:
        process.kill()

    for words in (init, [*run, "--name", "first"]):
        done = command(*words)
        assert done.exit_code == 0, done.output
    others = [name for name in truth if name not in given]
    rows = json.loads(command("predict", "first", *(f"photos/{name}" for name in others), "--json").stdout)["images"]
    right = [row["top"][0]["class"] == truth[name] for row, name in zip(rows, others, strict=True)]
    assert sum(right) > 0.8 * len(others)  # guessing gets a third


def flat_folder(folder, classes):
    """Paint a colour for each class, into files whose names say nothing. Return the class of each."""
    files = sorted(paint(folder.with_name("painted"), domains=("flat",), per_class=30).rglob("*.png"))
    Random(0).shuffle(files)
    folder.mkdir()
    for place, file in enumerate(files):
        file.rename(folder / f"{place}.png")
    return {f"{place}.png": classes[list(COLOURS).index(file.parent.name)] for place, file in enumerate(files)}


def test_keys_and_the_mouse_answer_skip_correct_and_undo_across_batches(page, folder):
    with served(folder, ("amber", MARKUP, "green")) as server:
        page.goto(server.url)
        given = {press(page, "1"): "amber", press(page, "Space"): ""}
        clicked = seen(page)
        page.get_by_role("button", name=MARKUP).click()
        assert saved_answers(page, folder) == given | {clicked: MARKUP}
        assert page.locator("img[src=x]").count() == 0 and ".png" not in page.inner_text("body")

        page.keyboard.press("ArrowLeft")
        assert press(page, "3") == clicked
        given |= {clicked: "green", press(page, "1"): "amber"}
        last = press(page, "3")
        expect(page.locator("#place")).to_have_text("1 of 3")
        page.keyboard.press("Backspace")
        assert seen(page) == last and saved_answers(page, folder) == given

        page.reload()
        assert seen(page) == last
        given |= {press(page, "3"): "green" for _ in range(4)}
        expect(page.locator("#commands")).to_be_visible()
        assert saved_answers(page, folder) == given and len(given) == 8
        expect(page.locator("#classes small")).to_have_text(["2", "0", "5"])


def test_the_page_asks_for_the_test_images_and_then_ends(page, folder):
    with served(folder, test=3) as server:
        page.goto(server.url)
        expect(page.locator("#title")).to_contain_text("test")
        given = {press(page, "1"): "amber" for _ in range(3)}
        expect(page.locator("#commands")).to_be_visible()
        assert saved_answers(page, folder) == given and len(given) == 3
        expect(page.locator("#testing")).to_contain_text("3 test")
    assert (folder / "labels.csv").read_text().count(",test,") == 3


def test_held_keys_fast_keys_and_a_slow_picture_label_nothing_unseen(page, folder):
    with served(folder) as server:
        held = []
        page.route(f"**/pictures/{server.session.batch().images[2]}", lambda route, _: held.append(route))
        page.goto(server.url)
        one = seen(page)
        page.evaluate(KEYS, [{"key": key} for key in "123"])
        expect(page.locator("#notice")).to_be_visible()
        two = seen(page)
        page.evaluate(KEYS, [{"key": "1", "repeat": True}])
        assert saved_answers(page, folder) == {one: "amber"}

        page.keyboard.press("2")
        expect(page.locator("#headline")).to_contain_text("Loading")
        page.keyboard.press("1")
        assert page.locator("#view img").count() == 0
        held[0].continue_()
        three = press(page, "3")
        assert saved_answers(page, folder) == {one: "amber", two: "blue", three: "green"}


def test_a_second_tab_overwrites_no_answer(page, folder):
    with served(folder) as server:
        other = page.context.new_page()
        page.goto(server.url)
        other.goto(server.url)
        name = seen(other)
        stale = server.client.get("state").json()
        other.route("**/state", lambda route: route.fulfill(json=stale))
        assert press(page, "1") == name and saved_answers(page, folder) == {name: "amber"}
        other.keyboard.press("2")
        expect(other.locator("#notice")).to_contain_text("not saved")
        other.unroute_all(behavior="ignoreErrors")
        following = press(other, "3")
        assert saved_answers(other, folder) == {name: "amber", following: "green"}
        expect(page.locator("#batch span").nth(1)).to_have_text("green")
        assert seen(page) == following  # it does not swap the image under the user's finger


def test_a_failed_save_and_a_stopped_server_never_look_saved(page, folder, monkeypatch):
    def fail(*_):
        raise StoreError("disk full")

    with served(folder) as server:
        page.goto(server.url)
        with monkeypatch.context() as patch:
            patch.setattr(LogFile, "append", fail)
            name = press(page, "2")
            expect(page.locator("#error")).to_contain_text("disk full")
            page.keyboard.press("1")
            expect(page.locator("#saved")).to_have_text("1 answer not saved")
            assert answers_in(folder) == {} and page.locator("#batch .unsaved").count() == 1
        assert saved_answers(page, folder) == {name: "blue"}

        server.stop()
        expect(page.locator("#error")).to_contain_text("does not answer")
        expect(page.locator("#classes button").first).to_be_disabled()


def test_a_broken_image_can_only_be_skipped_and_a_crop_is_framed(page, folder):
    with served(folder) as server:
        broken, wide = map(server.session.path, server.session.batch().images[:2])
        broken.write_bytes(broken.read_bytes()[:45])
        Image.new("RGB", (64, 32)).save(wide)
        page.goto(server.url)
        look(page)
        expect(page.locator("#reason")).to_contain_text(broken.name)
        page.keyboard.press("1")
        page.keyboard.press("Space")
        assert saved_answers(page, folder) == {broken.name: ""}
        look(page)
        image, frame = (page.locator(f"#view {part}").bounding_box() for part in ("img", ".crop"))
        assert frame == pytest.approx(image | {"x": image["x"] + image["width"] / 4, "width": image["height"]}, abs=1)


def test_the_page_says_what_it_waits_for_and_takes_answers_while_images_are_encoded(page, tmp_path, monkeypatch):
    gates = threading.Event(), threading.Event()
    encode = Features._encode
    chunks = []

    def gated(features, chunk, **more):
        assert gates[bool(chunks)].wait()
        chunks.append(chunk)
        return encode(features, chunk, **more)

    monkeypatch.setattr(Features, "_encode", gated)
    monkeypatch.setattr(learner, "FEWEST_CANDIDATES", 12)
    folder = numbered(tmp_path / "large", 250)
    (folder / "labels.csv").write_text("path,label\n0.png,amber\n1.png,blue\n")
    with served(folder, waits=False) as server:
        try:
            page.goto(server.url)
            expect(page.locator("#reason")).to_contain_text("12")
            expect(page.locator("#encoded")).to_have_text("Encoded 0 of 250.")
            gates[0].set()
            name = press(page, "3")
            assert saved_answers(page, folder)[name] == "green"
            expect(page.locator("#encoded")).to_contain_text(re.compile(r"Encoded [1-9]\d? of 250\. You can label"))
        finally:
            for gate in gates:
                gate.set()
        expect(page.locator("#encoding")).to_be_hidden()


def test_the_page_asks_for_no_more_labels_while_it_computes_the_accuracy(page, folder, monkeypatch):
    may_score = threading.Event()
    monkeypatch.setattr(learner.Learner, "accuracy", lambda *_: may_score.wait() and None)
    (folder / "labels.csv").write_text("path,label\n0.png,amber\n1.png,blue\n")
    with served(folder) as server:
        try:
            page.goto(server.url)
            expect(page.locator("#tested")).to_contain_text("computed")
        finally:
            may_score.set()
        expect(page.locator("#tested")).to_contain_text("more labels")


FRENCH_2 = {"key": "é", "code": "Digit2"}
CZECH_1 = {"key": "+", "code": "Digit1"}
GERMAN_SLASH = {"key": "/", "code": "Digit7", "shiftKey": True}
GERMAN_BRACE = {"key": "{", "code": "Digit7", "modifierAltGraph": True}
RUSSIAN_B = {"key": "и", "code": "KeyB"}


@pytest.mark.parametrize(
    ("classes", "keys"),
    [
        ([f"c{i}" for i in range(1, 13)], {"c10": [{"key": "0"}], "c2": [FRENCH_2], "c12": [RUSSIAN_B]}),
        ([f"c{i}" for i in range(1, 81)], {"c80": [{"key": "8"}, {"key": "0"}], "c2": [{"key": "0"}, FRENCH_2]}),
        (["0", "1", "unclear"], {"0": [{"key": "0"}], "1": [{"key": "1"}], "unclear": [{"key": "2"}]}),
    ],
    ids=["12", "80", "grades"],
)
def test_each_class_has_keys_on_any_keyboard_and_can_be_found_by_name(page, folder, classes, keys):
    with served(folder, classes) as server:
        page.goto(server.url)
        given = {}
        for label, events in keys.items():
            given[seen(page)] = label
            page.evaluate(KEYS, events)
        start = [] if len(classes) == 80 else ["f"]
        given[press(page, *start, *classes[-1], "Enter")] = classes[-1]
        assert saved_answers(page, folder) == given
        assert len(set(page.locator("#classes kbd").all_inner_texts())) == len(classes)


def test_the_row_of_digits_answers_and_the_signs_above_it_do_not(page, folder):
    with served(folder, [f"c{i}" for i in range(1, 10)]) as server:
        page.goto(server.url)
        given = {seen(page): "c1"}
        page.evaluate(KEYS, [CZECH_1])
        given[seen(page)] = "c2"
        page.evaluate(KEYS, [{"key": "2", "code": "Digit2", "shiftKey": True}])  # French and Czech
        seen(page)
        page.evaluate(KEYS, [GERMAN_BRACE, GERMAN_SLASH])
        expect(page.locator("#find")).to_be_focused()
        assert saved_answers(page, folder) == given


SHIFT, CONTROL = 8, 2
LAYOUTS = {
    "German": {
        "c1": ("1", "Digit1", 0), "c10": ("0", "Digit0", 0), "c11": ("a", "KeyA", 0), "c30": ("y", "KeyZ", 0),
        "zoom": ("+", "BracketRight", 0), "undo": ("z", "KeyY", CONTROL),
    },
    "French": {
        "c1": ("&", "Digit1", 0), "c4": ("'", "Digit4", 0), "c9": ("9", "Digit9", SHIFT), "c10": ("à", "Digit0", 0),
        "c11": ("a", "KeyQ", 0), "c21": ("m", "Semicolon", 0), "c28": ("w", "KeyZ", 0),
        "zoom": ("+", "Equal", SHIFT), "undo": ("z", "KeyW", CONTROL),
    },
}  # fmt: skip
"""For some of 30 classes and two actions: the sign that a key makes, its place, and what is held down."""


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_german_or_french_keyboard_answers_zooms_and_undoes(page, folder, layout):
    keyboard = page.context.new_cdp_session(page)

    def strike(action):
        key, code, modifiers = LAYOUTS[layout][action]
        for kind in ("keyDown", "keyUp"):
            keyboard.send("Input.dispatchKeyEvent", {"type": kind, "key": key, "code": code, "modifiers": modifiers})

    with served(folder, [f"c{i}" for i in range(1, 31)]) as server:
        page.goto(server.url)
        given = {}
        for label in list(LAYOUTS[layout])[:-2]:
            given[seen(page)] = label
            strike(label)
        look(page)
        strike("zoom")
        expect(page.locator("figure.closer")).to_be_visible()
        assert saved_answers(page, folder) == given
        strike("undo")
        assert seen(page) == given.popitem()[0] and saved_answers(page, folder) == given


def test_backspace_reaches_an_earlier_sitting(page, folder):
    with served(folder) as server:
        page.goto(server.url)
        first, second = press(page, "1"), press(page, "2")
        assert saved_answers(page, folder) == {first: "amber", second: "blue"}
    with served(folder) as server:
        page.goto(server.url)
        press(page, "Backspace")
        assert seen(page) == second and saved_answers(page, folder) == {first: "amber"}


ATTEMPTS = """async ([url, image]) => {
  const outcome = (promise) => promise.then(() => "read", () => "refused");
  const body = JSON.stringify({ image, answer: 0, before: null });
  const frame = document.body.appendChild(Object.assign(document.createElement("iframe"), { src: url }));
  await new Promise((resolve) => (frame.onload = resolve));
  await outcome(fetch(`${url}answer`, { method: "POST", mode: "no-cors", body }));
  return Promise.all([
    Object.assign(new Image(), { src: `${url}pictures/${image}` }).decode(),
    fetch(`${url}state`),
    fetch(`${url}answer`, { method: "POST", headers: { "Content-Type": "application/json" }, body }),
  ].map(outcome));
}"""


def test_a_page_on_another_port_gets_nothing_even_with_the_secret(page, folder, tmp_path):
    with served(folder) as server, other_site(tmp_path) as address:
        page.goto(address)
        assert page.evaluate(ATTEMPTS, [server.url, server.session.batch().images[0]]) == ["refused"] * 3
        assert page.frames[1].locator("#classes").count() == 0 and answers_in(folder) == {}


@contextmanager
def other_site(folder):
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=folder)) as site:
        thread = threading.Thread(target=site.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{site.server_port}/"
        finally:
            site.shutdown()
            thread.join()
