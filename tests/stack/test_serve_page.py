"""The page of `quorate serve` in a real browser."""

from contextlib import closing
from dataclasses import replace

from playwright.sync_api import expect

from tests.support.serving import TOKEN, coloured, flag_by_colour, opened, run, served

__all__ = ["run"]


MARKUP = "<img src=x onerror=alert(1)>"
DROP = """([name, bytes]) => {
  const dataTransfer = new DataTransfer();
  dataTransfer.items.add(new File([new Uint8Array(bytes)], name));
  document.getElementById("drop").dispatchEvent(new DragEvent("drop", { dataTransfer, bubbles: true }));
}"""


def test_a_dropped_image_gets_its_classes_and_flags_and_names_stay_text(browser, run, monkeypatch):
    flag_by_colour(monkeypatch)
    model, asked, errors = opened(run), [], []
    model = replace(model, facts=model.facts.model_copy(update={"classes": ("amber", MARKUP, "green")}))
    with served(model) as client, closing(browser.new_page()) as page:
        page.on("request", lambda request: asked.append(request.url.removeprefix("blob:")))
        page.on("pageerror", lambda error: errors.append(error.message))
        page.goto(str(client.base_url))
        expect(page.locator("#model")).to_have_text("Model toy, version 1, with 3 classes")

        page.evaluate(DROP, [f"{MARKUP}.png", list(coloured("blue"))])
        top = client.post("/predict", content=coloured("blue")).json()["top"]
        expect(page.locator("#classes tr")).to_have_text([f"{t['class']}{100 * t['probability']:.1f} %" for t in top])
        expect(page.locator("#name")).to_have_text(f"{MARKUP}.png")
        expect(page.locator("#preview")).to_be_visible()
        assert top[0]["class"] == MARKUP and page.locator("img").count() == 1
        assert page.locator("#unfamiliar").is_visible() and page.locator("#unsure").is_hidden()

        page.set_input_files("#file", {"name": "g.tif", "mimeType": "image/tiff", "buffer": coloured("green", "TIFF")})
        expect(page.locator("#unsure")).to_be_visible()
        assert page.locator("#unfamiliar").is_hidden() and page.locator("#preview").is_hidden()

        page.evaluate(DROP, [MARKUP, list(b"text")])
        expect(page.locator("#error")).to_contain_text(f"{MARKUP}: cannot read the image: not an image")
        assert page.locator("#answer").is_hidden()
    assert errors == [] and [url for url in asked if not url.startswith(str(client.base_url))] == []


def test_the_page_asks_for_the_token_and_stores_it_nowhere(browser, run):
    with served(opened(run), token=TOKEN) as client, closing(browser.new_page()) as page:
        page.goto(str(client.base_url))
        page.fill("#token", "wrong")
        page.keyboard.press("Enter")
        expect(page.locator("#error")).to_have_text("the token is wrong")
        assert page.locator("#drop").is_hidden() and "toy" not in page.content()

        page.fill("#token", TOKEN)
        page.keyboard.press("Enter")
        expect(page.locator("#drop")).to_be_visible()
        page.evaluate(DROP, ["a.png", list(coloured("amber"))])
        expect(page.locator("#classes td").first).to_have_text("amber")
        expect(page.locator("#missing")).to_have_text("This model cannot flag unfamiliar images.")
        assert TOKEN not in page.url + page.content() + page.input_value("#token")
        assert page.evaluate("[localStorage.length, sessionStorage.length, document.cookie]") == [0, 0, ""]
