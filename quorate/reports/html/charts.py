"""The plots on the page of a run."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import accumulate

from matplotlib.axes import Axes
from matplotlib.colors import ListedColormap
from matplotlib.patches import Patch

from quorate.infra.terminal.formatting import counted, percent, share, size
from quorate.reports.html.data import OUTCOMES, Client, Curve, PageData, outcomes
from quorate.reports.html.drawing import (
    GREY,
    HALF,
    PALETTE,
    WHOLE,
    annotate,
    is_informative,
    label_ends,
    legend,
    short,
    svg,
    whole_numbers,
)

COLOURS = dict(zip(OUTCOMES, ("#0072B2", "#56B4E9", "#CC79A7", "#D55E00", "#E69F00"), strict=True))
DATA, WEIGHT = "share of the training images", "share of the weight"
NAMED = 40
"""With more clients, plots have no line or row for each of them."""
LABELLED = 6
"""With more domains or held-out owners, they get no line of their own."""
_COLUMNS = 100
"""With more versions, the plot with a column for each is as wide as the page."""


def charts(data: PageData) -> dict[str, str]:
    """Every plot that has something to show, by name, as an `<svg>` element."""
    clients, rounds = len(data.clients), bool(data.timeline.rounds)
    has_shares = any(c.weight and c.data is not None for c in data.clients)
    is_timed, has_loss = data.seconds > 0, bool(data.loss.versions)  # without simulated latency no time passes
    rows_in = 1.3 + 0.2 * clients  # the height of a plot with a row per client
    named, across = 0 < clients <= NAMED, WHOLE if len(data.timeline.rounds) > _COLUMNS else HALF
    plots: dict[str, tuple[bool, Callable[..., None], float, float]] = {
        "accuracy": (bool(data.curves or data.held_out), _accuracy, HALF, 3.0),
        "loss": (has_loss, _loss, HALF, 3.0),
        "epsilon": (bool(data.privacy), _epsilon, HALF, 3.0),
        "accuracy_of_owners": (named and any(c.final is not None for c in data.clients), _gains, HALF, rows_in),
        "seconds": (rounds and is_timed, _seconds, HALF, 2.7),
        "updates": (rounds, _updates, HALF, 2.7),
        "owners": (rounds and named, _outcomes, across, rows_in + 0.2),
        "staleness": (any(data.lags), _staleness, HALF, 2.5),
        "bytes": (any(data.bytes_down), _bytes, HALF, 2.5),
        "shares": (has_shares, _shares, HALF, rows_in if clients <= NAMED else 3.0),
    }
    return {
        name: svg(name, partial(draw, data=data), width, height)
        for name, (is_shown, draw, width, height) in plots.items()
        if is_shown
    }


def _accuracy(axes: Axes, data: PageData) -> None:
    colours = dict(zip(data.domains, PALETTE, strict=False)) if len(data.domains) <= LABELLED else {}
    domain_of = {c.name: c.domain for c in data.clients}
    for name, curve in data.curves.items() if len(data.curves) <= NAMED else ():
        axes.plot(curve.versions, curve.values, color=colours.get(domain_of.get(name, ""), GREY), lw=0.6, alpha=0.35)
    lines = {"mean": (data.mean, "black"), "worst": (data.worst, "black")}
    lines |= {
        domain: (data.domains[domain], colour)
        for domain, colour in colours.items()
        if data.domains[domain] != data.mean
    }
    if len(data.held_out) <= LABELLED:
        lines |= {f"{owner} *": (curve, GREY) for owner, curve in data.held_out.items()}
    lines = {name: (curve, colour) for name, (curve, colour) in lines.items() if curve.versions}
    for name, (curve, colour) in lines.items():
        style = "--" if name == "worst" or name.endswith(" *") else "-"
        axes.plot(curve.versions, curve.values, style, color=colour, lw=1.8, marker="o", ms=2.5)
    ends = {name: (float(curve.versions[-1]), curve.values[-1], colour) for name, (curve, colour) in lines.items()}
    if data.validation.versions:
        axes.plot(data.validation.versions, data.validation.values, ":", color=PALETTE[0], lw=1.4)
        ends["validation"] = float(data.validation.versions[-1]), data.validation.values[-1], PALETTE[0]
    label_ends(axes, ends)
    axes.yaxis.set_major_formatter(lambda value, _: f"{100 * value:.0f} %")
    axes.set(xlabel="version", ylabel=data.measure)
    whole_numbers(axes.xaxis)
    known = {name: curve for name, (curve, _) in lines.items()} | {"validation": data.validation}
    annotate(axes, _notes(data, known, data.mean.versions, percent))


def _loss(axes: Axes, data: PageData) -> None:
    axes.plot(data.loss.versions, data.loss.values, color="black", lw=1.8)
    axes.set(xlabel="version", ylabel="training loss")
    whole_numbers(axes.xaxis)
    annotate(axes, _notes(data, {"loss": data.loss}, data.loss.versions, lambda value: f"{value:.4g}"))


def _epsilon(axes: Axes, data: PageData) -> None:
    budget = data.privacy[max(data.privacy)].budget
    axes.step([0, *data.privacy], [0, *(p.epsilon for p in data.privacy.values())], "k.-", where="post", label="spent")
    axes.axhline(budget, color=PALETTE[1], ls="--", label="budget")
    axes.set(xlabel="version", ylabel="epsilon")
    legend(axes, 2)
    whole_numbers(axes.xaxis)
    annotate(axes, {v: [f"version {v}", str(p), f"clipping norm {p.clip:.3g}"] for v, p in data.privacy.items()})


def _notes(
    data: PageData, curves: Mapping[str, Curve], versions: Sequence[int], text: Callable[[float], str]
) -> dict[int, list[str]]:
    """For some versions, the values of the curves."""
    values = {name: dict(zip(curve.versions, curve.values, strict=True)) for name, curve in curves.items()}
    times = {v: s for curve in curves.values() for v, s in zip(curve.versions, curve.seconds, strict=True)}
    at = {v: f", {times[v]:,.1f} s" if data.seconds else "" for v in versions}
    return {
        v: [
            f"version {v}{at[v]}",
            *(f"{short(name)}  {text(known[v])}" for name, known in values.items() if v in known),
        ]
        for v in versions
    }


def _gains(axes: Axes, data: PageData) -> None:
    """A row per client, the worst first: zero-shot, and the accuracy of the last version with its interval."""
    known = sorted((c for c in data.clients if c.final is not None), key=lambda c: c.final or 0.0)
    if before := [(c.zero_shot, row) for row, c in enumerate(known) if c.zero_shot is not None]:
        axes.plot(*zip(*before, strict=True), "|", color="black", ms=11, mew=2, label="before training")
    for has_interval, label in ((True, "after, with 95 % interval"), (False, "after; interval too wide to tell much")):
        if after := [(c.final, row) for row, c in enumerate(known) if bool(_interval(c)) == has_interval]:
            fill = PALETTE[0] if has_interval else "white"
            axes.plot(*zip(*after, strict=True), "o", color=PALETTE[0], mfc=fill, ms=6, label=label)
    for row, c in enumerate(known):
        if interval := _interval(c):
            axes.hlines(row, *interval, color=PALETTE[5], lw=5, alpha=0.5, zorder=1)
    axes.set_yticks(range(len(known)), [short(c.name) for c in known])
    axes.set(
        ylim=(len(known) - 0.5, -0.5), xlim=(-0.03, 1.03), xticks=(0, 0.25, 0.5, 0.75, 1), xlabel=f"{data.measure}, %"
    )
    axes.xaxis.set_major_formatter(lambda value, _: f"{100 * value:.0f}")
    legend(axes, 1)
    annotate(axes, {row: _gain_note(c) for row, c in enumerate(known)}, rows=True)


def _interval(client: Client) -> tuple[float, float] | None:
    return client.interval if client.interval and is_informative(*client.interval) else None


def _gain_note(client: Client) -> list[str]:
    bounds = _interval(client)
    interval = f" ({percent(bounds[0], '')} to {percent(bounds[1], '')})" if bounds else ""
    return [short(client.name), f"before  {percent(client.zero_shot)}", f"after  {percent(client.final)}{interval}"]


def _seconds(axes: Axes, data: PageData) -> None:
    rounds = data.timeline.rounds
    versions, quorum = [r.version for r in rounds], [r.quorum_s or 0.0 for r in rounds]
    axes.bar(versions, quorum, color=PALETTE[0], label="to the quorum")
    axes.bar(versions, [r.grace_s or 0.0 for r in rounds], bottom=quorum, color=PALETTE[5], label="in grace")
    no_quorum = [r.seconds or 0.0 if r.quorum_s is None else 0.0 for r in rounds]
    if any(no_quorum):
        axes.bar(versions, no_quorum, color=PALETTE[4], label="closed without quorum")
    axes.set(ylabel="virtual seconds" if data.started.get("virtual") else "seconds")
    _finish_bars(axes, versions, lambda value: f"{value:,.1f} s")


def _updates(axes: Axes, data: PageData) -> None:
    rounds = data.timeline.rounds
    versions, bottom = [r.version for r in rounds], [0] * len(rounds)
    for outcome, colour in COLOURS.items():
        counts = [len(getattr(r, outcome)) for r in rounds]
        if any(counts) or outcome == "counted":
            axes.bar(versions, counts, bottom=bottom, color=colour, label=outcome)
        bottom = [b + n for b, n in zip(bottom, counts, strict=True)]
    axes.set(ylabel="owners")
    whole_numbers(axes.yaxis)
    _finish_bars(axes, versions, lambda value: f"{value:g}")


def _finish_bars(axes: Axes, versions: Sequence[int], text: Callable[[float], str]) -> None:
    axes.set(xlabel="version", xlim=(min(versions) - 0.6, max(versions) + 0.6))
    whole_numbers(axes.xaxis)
    axes.grid(visible=False, axis="x")
    legend(axes, 2 if len(axes.containers) == 3 else 3)
    heights = {str(bars.get_label()): [bar.get_height() for bar in bars] for bars in axes.containers}
    annotate(axes, {
        v: [f"version {v}", *(f"{name}  {text(values[i])}" for name, values in heights.items() if values[i])]
        for i, v in enumerate(versions)
    })  # fmt: skip


def _outcomes(axes: Axes, data: PageData) -> None:
    """A row per client and a column per version, grey where the client was not in the round."""
    versions, known = [r.version for r in data.timeline.rounds], outcomes(data.timeline.rounds)
    names = [c.name for c in data.clients]
    index = {outcome: i + 1 for i, outcome in enumerate(OUTCOMES)}
    cells = [[index[known[n, v]] if (n, v) in known else 0 for v in versions] for n in names]
    edges = (versions[0] - 0.5, versions[-1] + 0.5, len(names) - 0.5, -0.5)
    colours = {**COLOURS, "not in the round": "#f2f2f2"}
    axes.imshow(
        cells, aspect="auto", interpolation="nearest", extent=edges, vmin=0, vmax=len(OUTCOMES),
        cmap=ListedColormap([colours["not in the round"], *COLOURS.values()]),
    )  # fmt: skip
    axes.set_yticks(range(len(names)), [short(n) for n in names])
    axes.hlines([i + 0.5 for i in range(len(names) - 1)], edges[0], edges[1], color="white", lw=1.5)
    axes.set(xlabel="version")
    whole_numbers(axes.xaxis)
    axes.grid(visible=False)
    legend(axes, 3, handles=[Patch(color=colour, label=name) for name, colour in colours.items()])
    annotate(axes, {
        v: [f"version {v}", *(f"{short(n)}  {known[n, v]}" for n in names if known.get((n, v), "counted") != "counted")]
        for v in versions
    })  # fmt: skip


def _staleness(axes: Axes, data: PageData) -> None:
    lags = range(max(data.lags) + 1)
    bars = axes.bar(list(lags), [data.lags[lag] for lag in lags], color=PALETTE[0])
    if len(lags) <= 12:
        axes.bar_label(bars)
    axes.set(xlabel="versions that an update lagged", ylabel="counted updates")
    whole_numbers(axes.xaxis)
    axes.grid(visible=False, axis="x")


def _bytes(axes: Axes, data: PageData) -> None:
    for name, counts, colour in (("down", data.bytes_down, PALETTE[1]), ("up", data.bytes_up, PALETTE[0])):
        sums = [0.0, *(n / 1e6 for n in accumulate(counts))]
        axes.step(range(len(sums)), sums, color=colour, where="post", label=name)
    axes.set(xlabel="rounds", ylabel="MB since the start")
    legend(axes, 2)
    whole_numbers(axes.xaxis)
    down, up = ([0, *accumulate(counts)] for counts in (data.bytes_down, data.bytes_up))
    annotate(axes, {n: [f"after {counted(n, 'round')}", f"down  {size(d)}", f"up  {size(u)}"]
                    for n, (d, u) in enumerate(zip(down, up, strict=True))})  # fmt: skip


def _shares(axes: Axes, data: PageData) -> None:
    """A row per client with its name or, if there are many, a point per client in the order of their weight."""
    known = [c for c in data.clients if c.data is not None and c.weight is not None]
    (_by_name if len(known) <= NAMED else _by_rank)(axes, known)
    legend(axes, 1)


def _by_name(axes: Axes, known: Sequence[Client]) -> None:
    rows, data, weight = range(len(known)), [c.data or 0.0 for c in known], [c.weight or 0.0 for c in known]
    axes.hlines(rows, data, weight, color=GREY, lw=1.2)
    axes.plot(data, rows, "|", color="black", ms=11, mew=2, label=DATA)
    axes.plot(weight, rows, "o", color=PALETTE[0], ms=6, label=WEIGHT)
    axes.set_yticks(rows, [short(c.name) for c in known])
    axes.set(ylim=(len(known) - 0.5, -0.5), xlim=(0, 1.06 * max(*data, *weight)))
    axes.xaxis.set_major_formatter(lambda value, _: share(value))
    notes = {
        row: [short(c.name), f"{DATA}  {share(c.data)}", f"{WEIGHT}  {share(c.weight)}"] for row, c in enumerate(known)
    }
    annotate(axes, notes, rows=True)


def _by_rank(axes: Axes, known: Sequence[Client]) -> None:
    ranked = sorted(known, key=lambda c: (c.weight or 0.0, c.data or 0.0), reverse=True)
    places = range(1, len(ranked) + 1)
    axes.plot(places, [c.data or 0.0 for c in ranked], "o", color="black", ms=2.5, mew=0, alpha=0.5, label=DATA)
    axes.plot(places, [c.weight or 0.0 for c in ranked], "o", color=PALETTE[0], ms=3.5, mew=0, label=WEIGHT)
    axes.set(xlabel="owners, in the order of their weight", ylim=(0, None))
    axes.yaxis.set_major_formatter(lambda value, _: share(value))
