"""What gives way when a command has more to say than a screen holds."""

from quorate.reports.screen import HEIGHT, Step, screen

STEPS = [Step(f"step {n}", f"quorate do {n}") for n in range(6)]


def _lines(worries: int) -> list[str]:
    return screen([["Result: fine"] * 10], [f"worry {n}" for n in range(worries)], STEPS, 80, "quorate all")


def test_steps_give_way_to_worries() -> None:
    assert "Watch out:" not in _lines(0) and _lines(0)[-1] == "  step 5  quorate do 5"
    lines = _lines(6)  # 10 lines, two headings and two empty lines leave 8
    assert len(lines) == HEIGHT and "- worry 5" in lines and lines[-1] == "  step 1  quorate do 1"


def test_worries_that_do_not_fit_are_counted() -> None:
    lines = _lines(1000)
    assert len(lines) == HEIGHT and lines[-6:-4] == ["- worry 4", "- and 995 more: quorate all"]
