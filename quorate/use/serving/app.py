"""The routes of the server."""

import re
import time
from collections.abc import Callable
from functools import partial

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from quorate.infra.memory import is_out_of_memory
from quorate.use.predicting.ranking import ranked
from quorate.use.serving import binary_tensors, open_inference
from quorate.use.serving.access import check_access
from quorate.use.serving.metrics import Metrics
from quorate.use.serving.predictor import Predictor
from quorate.use.serving.responses import HEADERS, Handler, page_file, refusal
from quorate.use.serving.uploads import Limits, Uploads, image_in

PAGE = {"/": "page.html", "/page.js": "page.js", "/page.css": "page.css"}
"""The files of the page. They say nothing about the model, so they need no token."""


def make_app(predictor: Predictor, limits: Limits, token: str) -> Starlette:
    """The application. token: empty if there is none."""
    handlers = _Handlers(predictor, limits)

    def route(path: str, handler: Handler, method: str = "GET", *, is_public: bool = False) -> Route:
        async def endpoint(request: Request) -> Response:
            began, status = time.monotonic(), 500
            try:
                check_access(request, token, is_public=is_public)
                response = await handler(request)
                status = response.status_code
            except Exception as e:
                if not (isinstance(e, HTTPException) or is_out_of_memory(e)):
                    raise
                response = refusal(request, e)
                status = response.status_code
            finally:
                if method == "POST":
                    handlers.metrics.count_request(status, time.monotonic() - began)
            response.headers.update(HEADERS)
            return response

        return Route(path, endpoint, methods=[method])

    routes = [route(path, page_file(__package__, name), is_public=True) for path, name in PAGE.items()]
    routes += [route("/health", _constant({"status": "ok"}, predictor.check_ready), is_public=True)]
    routes += [route("/v2/health/live", _constant({"live": True}), is_public=True)]
    routes += [route("/v2/health/ready", _constant({"ready": True}, predictor.check_ready), is_public=True)]
    routes += [route("/predict", handlers.predict, "POST"), route("/model", handlers.model)]
    routes += [route("/map", handlers.heat_map, "POST")]
    routes += [route("/metrics", handlers.show_metrics), route("/v2", _constant(open_inference.SERVER))]
    for model in ("/v2/models/{name}", "/v2/models/{name}/versions/{version}"):
        routes += [route(model, handlers.metadata), route(f"{model}/ready", handlers.ready)]
        routes += [route(f"{model}/infer", handlers.infer, "POST")]
    app = Starlette(
        routes=routes,
        middleware=[Middleware(_without_last_slash)],
        exception_handlers={HTTPException: refusal, Exception: refusal},
    )
    app.router.redirect_slashes = False  # behind a proxy, a redirect would lack its TLS and its prefix
    return app


def _without_last_slash(app: ASGIApp) -> ASGIApp:
    """Answer `/predict/` as `/predict`."""

    async def stripped(scope: Scope, receive: Receive, send: Send) -> None:
        if "path" in scope:  # the events of start and end have none
            scope = {**scope, "path": scope["path"].rstrip("/") or "/"}
        await app(scope, receive, send)

    return stripped


class _Handlers:
    def __init__(self, predictor: Predictor, limits: Limits) -> None:
        self._predictor, self._uploads, self._facts = predictor, Uploads(limits), predictor.model.facts
        self._protocol = open_inference.Protocol(predictor.model, predictor.flags)
        self._identity = self._facts.model_dump(mode="json", include={"run", "version", "sha256"})
        self.metrics = Metrics(self._facts, predictor.flags, lambda: self._uploads.in_progress)

    async def predict(self, request: Request) -> Response:
        top = request.query_params.get("top", "3")
        if not re.fullmatch(r"[1-9][0-9]{0,8}", top):
            raise HTTPException(400, "top must be a whole number, at least 1")
        async with self._uploads.body(request) as body:
            image = await self._predictor.unpacked(partial(image_in, body, request.headers.get("content-type", "")))
            answers = await self._predictor.answers([image])
        self.metrics.count_answers(answers)
        return JSONResponse(self._identity | ranked(self._predictor.model, answers[0], int(top)).as_json())

    async def heat_map(self, request: Request) -> Response:
        if (name := request.query_params.get("class")) not in self._facts.classes:
            raise HTTPException(400, "name one of the model's classes: /map?class=NAME")
        async with self._uploads.body(request) as body:
            image = await self._predictor.unpacked(partial(image_in, body, request.headers.get("content-type", "")))
            seen, heat = await self._predictor.map_pictures(image, name)
        found = {"class": name, "image": seen, "map": heat, "warning": None}
        return JSONResponse(self._identity | found)

    async def model(self, _: Request) -> Response:
        about = self._facts.model_dump(mode="json", include={"classes", "thresholds"})
        about |= {"description": self._predictor.description} if self._predictor.description else {}
        limit = self._uploads.limits.upload_bytes
        return JSONResponse(self._identity | about | {"flags": self._predictor.flags, "max_upload_bytes": limit})

    async def show_metrics(self, _: Request) -> Response:
        return Response(self.metrics.text(), media_type="text/plain; version=0.0.4")

    async def metadata(self, request: Request) -> Response:
        self._check_model(request)
        return JSONResponse(self._protocol.metadata())

    async def ready(self, request: Request) -> Response:
        self._check_model(request)
        self._predictor.check_ready()
        return JSONResponse({"name": self._protocol.name, "ready": True})

    async def infer(self, request: Request) -> Response:
        self._check_model(request)
        json_length = request.headers.get(binary_tensors.HEADER)
        async with self._uploads.body(request) as body:
            inference = await self._predictor.unpacked(partial(self._protocol.parse, body, json_length))
            answers = await self._predictor.answers(inference.files)
        self.metrics.count_answers(answers)
        response = JSONResponse(self._protocol.response(inference, answers))
        if not inference.binary_outputs:
            return response
        content = bytes(response.body) + self._protocol.binary_data(inference, answers)
        return Response(content, 200, {binary_tensors.HEADER: str(len(response.body))}, "application/octet-stream")

    def _check_model(self, request: Request) -> None:
        name, version = self._protocol.name, self._protocol.version
        if (request.path_params["name"], request.path_params.get("version", version)) != (name, version):
            raise HTTPException(404, f"there is no such model: this server has {name!r} in version {version}")


def _constant(document: object, check: Callable[[], None] = lambda: None) -> Handler:
    async def handler(_: Request) -> Response:
        check()
        return JSONResponse(document)

    return handler
