"""The rows that figures.py measures, in their order. The tables of internal/test/manual/benchmarks_test.go read them by name."""

from __future__ import annotations

import dataclasses


@dataclasses.dataclass(frozen=True)
class Row:
    """A command that measures some variants and their baseline once. It runs `turns` times."""

    name: str
    command: str  # from the repository's root; "python" stands for the interpreter of figures.py
    measures: dict[str, str]  # for each name in the data file, the name that the command prints
    turns: int
    seconds: int  # of one turn, on two cores of a Xeon at 2 GHz
    trial_flags: str = ""  # shorten the command in a trial


def named(variants: list[str], *quantities: str) -> dict[str, str]:
    """Returns measures that keep the names that the command prints."""
    return {f"{variant} {quantity}": f"{variant} {quantity}" for variant in variants for quantity in quantities}


def losses(name: str, *variants: str, periods: int, seconds: int) -> Row:
    names = [f"spot:{variant}" for variant in variants]
    command = f"python python/benchmarks/bench_machines.py {' '.join(names)} --periods {periods}"
    measures = named(names, "calm step", "share", "pause", "repeated")
    return Row(name, command, measures, turns=1, seconds=seconds, trial_flags="--periods 1")


def machines(*names: str, turns: int, seconds: int) -> Row:
    command = f"python python/benchmarks/bench_machines.py {' '.join(names)} --turns 1"
    return Row(f"machines:{names[0]}", command, named([*names, "ddp"], "step", "busiest"), turns, seconds)


LOSSES = ["power cut", "notice"]


def notices(seconds: int) -> Row:
    events = [f"notice:{variant} {event}" for variant in ("one-replica", "replicas") for event in LOSSES]
    command = "python python/benchmarks/bench_machines.py notice --turns 1"
    return Row("notices", command, named(events, "calm", "lost", "repeated"), turns=1, seconds=seconds)


def returns(seconds: int) -> Row:
    events = [*LOSSES, *(f"return after the {event}" for event in LOSSES)]
    command = "python python/benchmarks/bench_machines.py returns --turns 1"
    return Row("returns", command, named(events, "stood", "exposed", "moves"), turns=3, seconds=seconds)


def links(ours: str, baseline: str, seconds: int, turns: int = 2) -> Row:
    command = f"python python/benchmarks/bench_links.py {ours} {baseline}"
    return Row(f"links:{ours}", command, named([ours, baseline], "step"), turns, seconds)


def steps(millions: int, workers: int, seconds: int) -> Row:
    ways = ["shared", "tcp", "tls", "off", "bare"]
    command = f"bin/ps bench step --params {millions} --workers {workers} --direct {','.join(ways)}"
    printed = f"step {millions} M, {workers} workers, {{}}: time against bare"
    measures = {f"{way} step": printed.format(way) for way in ways[:-1]}
    measures["bare step"] = printed.format("tcp") + ", baseline"
    return Row(f"steps:{millions}M", f"{command} --runs 1 --seconds 2 --json", measures, turns=3, seconds=seconds)


def memory(millions: int, seconds: int) -> Row:
    measures = {}
    for process in ("server", "worker"):
        measures[f"{process} peak"] = f"{millions} M, capacity: peak of the {process}"
        measures[f"{process} estimate"] = f"{millions} M, capacity: peak of the {process}, baseline"
    command = f"bin/ps bench size --params {millions} --cases capacity --json"
    return Row(f"memory:{millions}M", command, measures, turns=2, seconds=seconds)


def whole_run(seconds: int) -> Row:
    variants = [f"{form}:{side}" for form in ("trainer", "lightning", "loop") for side in ("ddp", "ours")]
    measures = named(variants, "start", "run", "end")
    return Row("whole-run", "python python/benchmarks/bench_whole_run.py", measures, 3, seconds, "--steps 1")


ROWS = [
    losses("losses", "default", "one-replica", "bundle", "torchrun-30s", periods=5, seconds=1190),
    notices(seconds=400),
    returns(seconds=170),
    machines("bf16:default", "bf16:single", "bf16:clip", "bf16:external", turns=1, seconds=280),
    machines("bf16:8", turns=1, seconds=200),
    machines("4x4", "4x4+4", turns=1, seconds=330),
    machines("overlap", "clip", turns=1, seconds=320),
    machines("external:overlap", "external:clip", turns=1, seconds=330),
    machines("one-peer", turns=1, seconds=275),
    links("f32", "ddp", seconds=320, turns=1),
    links("topk", "ddp-powersgd", seconds=120),
    links("diloco", "local-sgd", seconds=105),
    whole_run(seconds=240),
    steps(1, 1, seconds=20),
    steps(25, 2, seconds=40),
    memory(124, seconds=70),
]
