"""A deterministic simulation of the engine's core. A seed decides everything, and no time passes.

    scenario   what a seed draws: the experiment, the habits of the sites and the pool, and how often the loop crashes
    method     the variants of a made-up method, and whether a worker refines its merges
    world      what outlives a loop: the clock, the stream, the commit and the workers
    start      made-up effects of the start
    rounds     made-up effects of the rounds; `running_sum` adds the real one
    loop       the real loop and inbox, attached to that world
    audit      what must hold, by books of its own; `stragglers` adds what a round may wait for
    schedule   runs one seed to its end

To see the trace of one seed: `python -m tests.support.simulation.schedule SEED`.

Left out: short tasks, opening rounds, an emptied store, and two loops at once.
"""
