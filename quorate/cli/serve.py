"""`quorate serve`: a model behind HTTP."""

from contextlib import closing, suppress
from typing import Any

import click

from quorate.api.starting_message import print_starting
from quorate.cli.result_options import MODEL, MODEL_NAME, opened_model
from quorate.infra import logs, settings
from quorate.infra.libraries import loading_torch
from quorate.infra.terminal.formatting import counted, print_warning
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.use.serving.access import check_exposure, is_loopback
from quorate.use.serving.server import bound_socket, listen, make_server, url_of
from quorate.use.serving.uploads import Limits


@click.command(context_settings={"show_default": True})
@click.argument("model", type=MODEL_NAME)
@click.option("--host", default="127.0.0.1", help="The address to listen on. Any but loopback needs a token.")
@click.option("--port", default=8000, type=click.IntRange(0, 65_535), help="0 takes a free one.")
@click.option("--max-mb", default=32, type=click.IntRange(1, 128), help="Largest upload in MB. Base64 adds a third.")
@click.option("--max-requests", default=16, type=click.IntRange(1, 256), help="Uploads at once. More get 503.")
@click.option("--upload-seconds", default=30, type=click.IntRange(1, 3600), help="The time that an upload may take.")
@click.option("--text", "texts", multiple=True, help="A text to choose from, after training on captions. Repeat it.")
@MODEL
def serve(
    *, model: str, host: str, port: int, max_mb: int, max_requests: int, upload_seconds: int, texts: tuple[str, ...],
    **choice: Any,
) -> None:  # fmt: skip
    """Classify images over HTTP with a MODEL (a run, an export or an adapter).

    Post an image to /predict, or drop it on the page at /. The server also speaks the Open Inference Protocol at /v2,
    and has /health and /metrics. No image or feature reaches a file, the cache or the log.

    After a private run, a site must choose: --owner NAME serves its personal model, which has no noise, and
    --variant all serves the joint one.

    If QUORATE_SERVE_TOKEN is set, HTTP clients must send it as a bearer token. QUORATE_SERVE_TOKEN_FILE can name a file
    that holds it. The server never redirects, so callers stay on the address of a proxy.

    The keep-alive timeout is 5 seconds, and a connection that stalls in its headers is closed within 20 seconds.
    After Ctrl-C or SIGTERM, requests in progress get 20 seconds to finish.

    Besides the model, memory holds up to --max-requests uploads and one decoded image. An upload takes several times
    its size while it is parsed.
    """
    token = settings.read().serve_token.get_secret_value()
    check_exposure(host, token)
    with bound_socket(host, port) as bound:
        print_starting(None)
        with loading_torch():
            from quorate.use.serving.app import make_app  # noqa: PLC0415
            from quorate.use.serving.predictor import Predictor  # noqa: PLC0415

        logs.setup("error")
        with opened_model(Wanted(model, **choice), is_served=True) as opened:
            classifier = opened.classifier.among(texts)
        which = opened.description.model if opened.description else ""
        with closing(Predictor(classifier, which)) as predictor, suppress(KeyboardInterrupt):
            server = make_server(make_app(predictor, Limits(max_mb * 10**6, max_requests, upload_seconds), token))
            listen(bound)
            if not is_loopback(host):
                print_warning("images and the token travel unencrypted: put a proxy with TLS in front of this server")
            facts = classifier.facts
            adapted = ", adapted" if facts.adaptations else ""
            click.echo(f"serving {opened.run}, version {facts.version}{adapted}, at {url_of(bound)}")
            click.echo(f"{counted(len(facts.classes), 'class')}; flags: {', '.join(predictor.flags) or 'none'}")
            server.run([bound])
