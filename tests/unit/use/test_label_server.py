"""The server of `quorate label`: who may use it, what it tells the page, and its pictures."""

import hashlib
import io
import os
import socket
import sys

import numpy as np
import pytest
from PIL import Image

from quorate import ConfigError
from quorate.pixels import decoding
from quorate.pixels.image_transform import ImageTransform
from quorate.use.labelling import own_browser, routes, server
from quorate.use.labelling.pictures import LONGEST_SIDE, picture_of
from tests.support.dicom_files import SECRET as PATIENT
from tests.support.dicom_files import dicom
from tests.support.label_page import SECRET, TICKET, answers_in, numbered, served
from tests.support.labelling import rows_of
from tests.support.odd_images import picture, png, saved


@pytest.fixture
def page(tmp_path):
    with served(numbered(tmp_path / "images", 12)) as found:
        yield found


@pytest.fixture(scope="module")
def untouched(tmp_path_factory):
    """A page whose tests must save nothing."""
    folder = numbered(tmp_path_factory.mktemp("guards") / "images", 12)
    with served(folder) as found:
        yield found
    assert answers_in(folder) == {}


def state_of(page):
    return page.client.get("state").json()["state"]


def first(page):
    return state_of(page)["batch"][0]["id"]


def answer(page, image, number, before=None):
    return page.client.post("answer", json={"image": image, "answer": number, "before": before}).json()


def statuses(page, start, headers=None):
    """Of a request to each route."""
    image = first(page)
    reads = [page.client.get(f"{start}/{path}", headers=headers) for path in ("", "state", f"pictures/{image}")]
    bodies = {"answer": {"image": image, "answer": 0, "before": None}, "undo": {"image": image}}
    writes = [page.client.post(f"{start}/{path}", json=body, headers=headers) for path, body in bodies.items()]
    assert not any(SECRET in response.text for response in reads + writes)
    return {response.status_code for response in reads + writes}


@pytest.mark.parametrize("secret", ["", "/wrong", f"/{SECRET[:-1]}", f"/{SECRET}x", f"/{TICKET}", "/%C3%A4%FF"])
def test_nothing_is_answered_without_the_secret(untouched, secret):
    assert statuses(untouched, untouched.origin + secret) <= {403, 404, 405}


@pytest.mark.parametrize(
    "headers",
    [
        {"Host": "other.example"},
        {"Host": "127.0.0.1.other.example:8765"},
        {"Origin": "http://other.example"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": "null"},
        {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Dest": "image"},
        {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "iframe"},
    ],
    ids=str,
)
def test_another_page_is_refused_even_with_the_secret(untouched, headers):
    assert statuses(untouched, untouched.url.rstrip("/"), headers) == {403}


def test_a_tunnel_may_have_another_port_and_a_link_may_lead_to_the_page(page):
    tunnel = {"Host": "localhost:9000", "Origin": "http://localhost:9000", "Sec-Fetch-Site": "same-origin"}
    assert statuses(page, page.url.rstrip("/"), tunnel) == {200}
    assert page.client.get(page.url.rstrip("/"), headers=tunnel).headers["location"] == f"/{SECRET}/"
    assert page.client.get("", headers={"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}).is_success


def test_nothing_may_be_cached_framed_or_embedded_and_there_is_no_cookie(untouched):
    for path in ("", "state", "page.js", f"pictures/{first(untouched)}"):
        headers = untouched.client.get(path).raise_for_status().headers
        assert headers["cache-control"] == "no-store" and headers["cross-origin-resource-policy"] == "same-origin"
        assert {"default-src 'none'", "frame-ancestors 'none'"} <= set(headers["content-security-policy"].split("; "))
        assert not {"set-cookie", "access-control-allow-origin"} & set(headers)


def test_only_the_images_of_a_batch_have_pictures(untouched):
    other = min(set(range(12)) - {image["id"] for image in state_of(untouched)["batch"]})
    for name in (other, -1, 12, "9" * 5000, "0.png", "..%2Flabels.csv", "%C2%B2"):
        assert untouched.client.get(f"pictures/{name}").status_code == 404
    assert answer(untouched, other, 0)["refusal"] and answer(untouched, 10**30, 0)["refusal"]


@pytest.mark.parametrize(
    ("body", "kind", "status"),
    [
        ('{"image": ID, "answer": 0, "before": null}', "text/plain", 415),
        ('{"image": ID, "answer": 3, "before": null}', "application/json", 400),
        ('{"image": ID, "answer": -2, "before": null}', "application/json", 400),
        ('{"image": "0.png", "answer": 0, "before": null}', "application/json", 400),
        ('{"image": ID, "answ', "application/json", 400),
        pytest.param("[" * 5000, "application/json", 413, id="huge"),
    ],
)
def test_a_wrong_truncated_or_huge_answer_is_refused(untouched, body, kind, status):
    content = body.replace("ID", str(first(untouched)))
    response = untouched.client.post("answer", content=content, headers={"Content-Type": kind})
    assert response.status_code == status and "--max-mb" not in response.text


def test_an_answer_is_for_the_pixels_that_the_page_has_shown(page):
    one, two = state_of(page)["batch"][:2]
    files = [page.session.folder / image["name"] for image in (one, two)]
    shown = [file.read_bytes() for file in files]
    for image, file, colour in zip((one, two), files, ("red", "teal"), strict=True):
        page.client.get(f"pictures/{image['id']}").raise_for_status()
        Image.new("RGB", (9, 9), colour).save(file)
    answer(page, one["id"], 1)
    assert [row["sha256"] for row in rows_of(page.session.table)] == [hashlib.sha256(shown[0]).hexdigest()]
    assert page.client.get(f"pictures/{two['id']}").status_code == 422
    assert two["id"] not in [image["id"] for image in state_of(page)["batch"]]
    assert answer(page, two["id"], 1)["refusal"]


def test_a_repeated_request_changes_nothing_and_a_stale_one_is_refused(page):
    one, two = state_of(page)["batch"][:2]
    assert not answer(page, one["id"], 1)["refusal"] and not answer(page, one["id"], 1)["refusal"]
    assert answer(page, one["id"], 2)["refusal"]
    assert answers_in(page.session.folder) == {one["name"]: "blue"}

    answer(page, one["id"], 2, before=1)
    answer(page, two["id"], -1)
    assert answers_in(page.session.folder) == {one["name"]: "green", two["name"]: ""}

    refusals = [page.client.post("undo", json={"image": two["id"]}).json()["refusal"] for _ in range(2)]
    assert list(map(bool, refusals)) == [False, True]
    assert answers_in(page.session.folder) == {one["name"]: "green"}


def test_the_state_does_not_tell_which_image_is_random(page):
    batch = state_of(page)["batch"]
    states = [answer(page, image["id"], -1)["state"] for image in batch]
    assert all(image.keys() == {"id", "name", "answer"} for image in batch)
    changing = {key for state in states for key in state if state[key] != states[0][key]}
    assert changing - {"encoded", "isEncoding"} == {"batch", "skipped", "undo"}
    page.session.batch()
    assert state_of(page)["skippedRandom"] == 1


def test_the_ticket_opens_the_page_once_and_only_for_this_user(page, monkeypatch):
    address = f"{page.origin}/open/{TICKET}"
    with monkeypatch.context() as patch:
        patch.setattr(routes, "is_own_connection", lambda *_: False)
        assert page.client.get(address).status_code == 403
    assert page.client.get(f"{address}x").status_code == 403
    assert page.client.get(address).headers["location"] == f"/{SECRET}/"
    assert page.client.get(address).status_code == 403


@pytest.mark.parametrize(("user", "state", "is_own"), [(1000, 1, True), (1001, 1, False), (0, 5, False)])
def test_the_user_of_a_connection_is_that_of_its_client(tmp_path, monkeypatch, user, state, is_own):
    rows = [
        "0: 0100007F:223D 0100007F:9C40 01 0:0 0:0 0 1000",
        f"1: 0100007F:9C40 0100007F:223D 0{state} 0:0 0:0 0 {user}",
    ]
    (tmp_path / "tcp").write_text("\n".join(rows), encoding="ascii")
    monkeypatch.setattr(own_browser, "SOCKETS", tmp_path / "tcp")
    monkeypatch.setattr(sys, "platform", "linux")
    monkeypatch.setattr(os, "getuid", lambda: 1000)
    assert own_browser.is_own_connection(40_000, 8765) == is_own


def test_the_usual_port_gives_way_and_a_named_one_that_is_taken_is_an_error(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        monkeypatch.setattr(server, "USUAL_PORT", port)
        with server.page_socket(None) as bound:
            assert bound.getsockname()[0] == "127.0.0.1" and bound.getsockname()[1] != port
        with pytest.raises(ConfigError, match=f"{port}.*--port"), server.page_socket(port):
            pass


def turned():
    exif = Image.Exif()
    exif[decoding.ORIENTATION] = 6
    exif[0x013B] = PATIENT
    return saved(Image.fromarray(picture()), "JPEG", exif=exif, icc_profile=PATIENT.encode())


def heic():
    pytest.importorskip("pillow_heif").register_heif_opener()
    return saved(Image.fromarray(picture(64, 48)), "HEIF")


DEEP = np.arange(600, dtype=np.uint16).reshape(20, 30) * 5
FILES = {
    "dicom": lambda: dicom(DEEP, "MONOCHROME1", WindowCenter=1000, WindowWidth=800),
    "16 bits": lambda: png(DEEP),
    "turned": turned,
    "heic": heic,
    "transparent": lambda: saved(Image.new("RGBA", (9, 7), (200, 0, 0, 60))),
}


@pytest.mark.parametrize("kind", FILES)
def test_a_picture_has_the_pixels_of_the_decoder_and_no_metadata(tmp_path, kind):
    content = FILES[kind]()
    (tmp_path / "image").write_bytes(content)
    found = picture_of(tmp_path / "image", None)
    shown = Image.open(io.BytesIO(found.content))
    assert np.array_equal(shown, decoding.decode(content))
    assert shown.size == (found.header.width, found.header.height)
    assert shown.info == {} and PATIENT.encode() not in found.content


@pytest.mark.parametrize(
    ("squash", "pad", "crop"), [(False, False, (0, 0.45, 0, 0.45)), (True, False, None), (False, True, None)]
)
def test_a_huge_picture_is_shrunk_and_has_the_crop_of_the_model(tmp_path, squash, pad, crop):
    Image.new("RGB", (5000, 500)).save(tmp_path / "wide.jpg")
    found = picture_of(tmp_path / "wide.jpg", ImageTransform(32, squash, "bicubic", (0,) * 3, (1,) * 3, pad))
    assert Image.open(io.BytesIO(found.content)).width == LONGEST_SIDE and found.header.width == 5000
    assert found.crop == pytest.approx(crop)
