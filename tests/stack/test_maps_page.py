"""Heat maps in a real browser: the page of `quorate predict --maps`, and that of `quorate serve`."""

from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from playwright.sync_api import expect

from quorate.use.predicting.given_images import GivenImages
from quorate.use.predicting.maps_page import writing_maps
from tests.support.serving import coloured, opened, served, trained

MARKUP = "<img src=x onerror=alert(1)>&a=#"
WIDTHS = "images => Promise.all(images.map(image => image.decode().then(() => image.naturalWidth)))"


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    found = opened(trained(tmp_path_factory.mktemp("maps"), model={"backbone": {"name": "tiny"}}))
    classes = tuple(f"{name}  {MARKUP}" for name in found.facts.classes)
    return replace(found, facts=found.facts.model_copy(update={"classes": classes}))


def test_the_page_shows_its_pictures_without_a_request_and_names_stay_text(browser, model, tmp_path):
    Path(tmp_path, f"{MARKUP}.png").write_bytes(coloured("blue"))
    files, file, asked = GivenImages((tmp_path,)), tmp_path / "maps.html", []
    with writing_maps(model, files, file):
        list(files.answers(model))
    with closing(browser.new_page()) as page:
        page.on("request", lambda request: asked.append(request.url))
        page.goto(file.as_uri())
        assert page.locator("img").evaluate_all(WIDTHS) == [224, 224]
        expect(page.locator("h2")).to_contain_text(MARKUP)
        expect(page.locator("figcaption")).to_contain_text(f"{MARKUP}.png")
    assert [url for url in asked if not url.startswith("data:")] == [file.as_uri()]


def test_the_page_of_the_server_shows_a_map_on_request(browser, model):
    with served(model) as client, closing(browser.new_page()) as page:
        page.goto(str(client.base_url))
        expect(page.locator("#drop")).to_be_visible()
        for name in "blue", "green":
            page.set_input_files("#file", {"name": name, "mimeType": "image/png", "buffer": coloured(name)})
            expect(page.locator("#name")).to_have_text(name)
            assert page.locator("#map").is_hidden()
            with page.expect_response("**/map?*") as response:
                page.click("#explain button")
            top = client.post("/predict", content=coloured(name)).json()["top"]
            assert response.value.json()["class"] == top[0]["class"]
            expect(page.locator("#map")).to_be_visible()
            assert page.locator("#map img").evaluate_all(WIDTHS) == [224, 224]
