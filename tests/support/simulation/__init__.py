"""A deterministic simulation of the engine's core. A seed decides everything, and no time passes.

    scenario   what a seed draws: the experiment, the habits of the sites, and how often the loop crashes
    world      what outlives a loop: the clock, the stream, the commit and the sites' workers
    start      made-up effects of the start
    rounds     made-up effects of the rounds
    loop       the real loop and inbox, attached to that world
    audit      what must hold, by books of its own
    schedule   runs one seed to its end

To see the trace of one seed: `python -m tests.support.simulation.schedule SEED`.

Left out: the pool, several groups, refinement, running sums, short tasks, an emptied store, and two loops at once.
"""
