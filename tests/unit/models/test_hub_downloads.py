"""A model is downloaded once. The hub is a mock on loopback."""

import hashlib
import json
import shutil
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from huggingface_hub import constants, file_download

from quorate import ConfigError
from quorate.models._image_model_names import image_model_params
from quorate.models._transformers import download
from tests.support.medical_clips import save_biomedclip
from tests.support.product import OpenClip

NAME, COMMIT = "example/siglip", "a" * 40
FILES = {
    "config.json": b'{"model_type": "siglip"}',
    "preprocessor_config.json": b"{}",
    "tokenizer.model": b"pieces",
    "model.safetensors": b"weights",
}


class Answers(BaseHTTPRequestHandler):
    def do_GET(self):
        path, files = self.path.partition("?")[0], self.server.files
        self.server.requests.append(path)
        if "/tree/" in path:
            listed = [{"type": "file", "path": name, "size": len(data), "oid": name} for name, data in files.items()]
            body = json.dumps(listed).encode()
        elif path.startswith("/api/"):
            body = json.dumps({"id": NAME, "sha": COMMIT, "siblings": [{"rfilename": name} for name in files]}).encode()
        else:
            body = files[path.rpartition("/")[2]]
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.send_header("etag", f'"{hashlib.sha1(body).hexdigest()}"')
        self.send_header("x-repo-commit", COMMIT)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET

    def log_message(self, *_):
        pass


@pytest.fixture
def hub(tmp_path, monkeypatch):
    with ThreadingHTTPServer(("127.0.0.1", 0), Answers) as server:
        server.files, server.requests = dict(FILES), []
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        address = f"http://127.0.0.1:{server.server_port}"
        template = constants.HUGGINGFACE_CO_URL_TEMPLATE.replace(constants.ENDPOINT, address)
        monkeypatch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", template)
        monkeypatch.setattr(file_download, "HUGGINGFACE_CO_URL_TEMPLATE", template, raising=False)  # in old versions
        monkeypatch.setattr(constants, "ENDPOINT", address)
        monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path))
        monkeypatch.setattr(constants, "HF_HUB_OFFLINE", False)
        for name in ("HF_HUB_DISABLE_IMPLICIT_TOKEN", "HF_HUB_DISABLE_TELEMETRY", "HF_HUB_DISABLE_XET"):
            monkeypatch.setattr(constants, name, True)
        monkeypatch.setenv("https_proxy", address)  # a request that misses the mock must not reach the real hub
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        yield server
        server.shutdown()


def contents(folder):
    return {file.name: file.read_bytes() for file in folder.iterdir()}


def forget_the_list_of_files(folder):
    """As in a cache that transformers or an older library of the hub has filled."""
    shutil.rmtree(folder.parents[1] / "trees", ignore_errors=True)


@pytest.mark.parametrize("is_listed", [True, False])
@pytest.mark.parametrize("repo", [NAME, f"{NAME}@{COMMIT}"])
def test_the_hub_is_not_asked_about_a_cached_model(hub, repo, is_listed):
    folder = download(repo)
    assert contents(folder) == FILES
    if not is_listed:
        forget_the_list_of_files(folder)
    hub.requests.clear()
    assert download(repo) == folder
    assert not hub.requests


@pytest.mark.parametrize("is_listed", [True, False])
@pytest.mark.parametrize("missing", FILES)
def test_an_interrupted_download_fetches_what_is_missing(hub, missing, is_listed):
    folder = download(NAME)
    (folder / missing).resolve().unlink()
    (folder / missing).unlink(missing_ok=True)
    if not is_listed:
        forget_the_list_of_files(folder)
    hub.requests.clear()
    assert contents(download(NAME)) == FILES
    assert {path.rpartition("/")[2] for path in hub.requests} & FILES.keys() == {missing}


def test_a_model_that_was_downloaded_by_its_commit_is_found_by_its_name(hub):
    folder = download(f"{NAME}@{COMMIT}")
    hub.requests.clear()
    assert download(NAME) == folder and not hub.requests


def test_a_hub_that_never_answers_is_given_up(hub, monkeypatch):
    monkeypatch.setattr("quorate.models._transformers.ANSWER_S", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        monkeypatch.setattr(constants, "ENDPOINT", f"http://127.0.0.1:{silent.getsockname()[1]}")
        with pytest.raises(Exception, match="timed out"):
            download(NAME)


@pytest.mark.parametrize(
    "config",
    [
        {"model_type": "dinov2", "image_size": 518, "patch_size": 14},
        {"model_type": "resnet", "num_channels": 3},
        {"model_type": "siglip_vision_model", "image_size": 448},
        {"architecture": "resnet18", "pretrained_cfg": {}},
    ],
)
def test_a_model_without_a_text_tower_is_refused_before_its_weights_are_downloaded(hub, config):
    hub.files["config.json"] = json.dumps(config).encode()
    with pytest.raises(ConfigError, match=f"{NAME}: this model has no text tower"):
        download(NAME)
    assert not any(path.endswith("model.safetensors") for path in hub.requests)


def test_the_hub_tells_which_model_has_no_text_and_is_not_asked_once_it_is_cached(hub):
    hub.files = {"config.json": b'{"architecture": "resnet18", "pretrained_cfg": {}}', "model.safetensors": b"weights"}
    assert image_model_params("some/clip") is None and not hub.requests
    assert image_model_params("some/resnet") == {"repo": "some/resnet"}
    forget_the_list_of_files(download("some/resnet", check=lambda *_: None))
    hub.requests.clear()
    assert image_model_params("some/resnet") == {"repo": f"some/resnet@{COMMIT}"}
    assert not hub.requests


@pytest.mark.parametrize("of_timm", [{}, {"config.json": b'{"pretrained_cfg": {}}'}])
def test_a_model_in_the_format_of_open_clip_gets_the_command_for_its_folder(hub, of_timm):
    hub.files = {"open_clip_config.json": b"{}", **of_timm}
    with pytest.raises(ConfigError, match=f"hf download {NAME} --local-dir"):
        download(NAME)


@pytest.mark.parametrize(
    ("file", "cause"), [("open_clip_config.json", f"hf download {NAME}"), ("config.json", "no text tower")]
)
def test_a_site_may_say_why_a_model_is_refused(hub, file, cause):
    hub.files = {file: b'{"image_size": 224}'}
    with pytest.raises(ConfigError) as raised:
        OpenClip(OpenClip.Params(repo=NAME)).check_weights()
    assert cause in raised.value.public


def test_a_gated_model_says_how_to_get_access(hub, monkeypatch):
    def refuse(self):
        if self.path.startswith("/api/"):
            return Answers.do_GET(self)
        self.send_response(401)
        self.send_header("x-error-code", "GatedRepo")
        return self.end_headers()

    monkeypatch.setattr(Answers, "do_HEAD", refuse)
    with pytest.raises(ConfigError, match="hf auth login") as raised:
        OpenClip(OpenClip.Params(repo=NAME)).find()
    assert "hf auth login" in raised.value.public


def test_the_config_of_a_text_tower_is_downloaded_at_most_once(hub, tmp_path):
    save_biomedclip(folder := tmp_path / "model", text_tower=NAME)

    def requests():
        hub.requests.clear()
        OpenClip(OpenClip.Params(weights=folder)).encode_texts(["a"])
        return hub.requests

    assert not requests()
    hub.files["config.json"] = (folder / "text_tower/config.json").read_bytes()
    shutil.rmtree(folder / "text_tower")
    assert requests()
    assert not requests()


def test_naflex_is_refused_before_its_weights_are_downloaded(hub):
    hub.files["config.json"] = b'{"model_type": "siglip2"}'
    with pytest.raises(ConfigError, match=f"{NAME}: NaFlex"):
        download(NAME)
    assert not any(path.endswith("model.safetensors") for path in hub.requests)
