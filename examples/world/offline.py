"""Learns to swing up a pendulum from logs that lack rewards or actions, and compares the result with cloning.

    python3 examples/world/offline.py mahalo    # or oppo

Both logs have 40 episodes without rewards. A third come from an expert, and the others from a poor controller.
That controller acts at random for MAHALO and brakes for OPPO, unless --poor says otherwise.
For MAHALO, 20 more episodes were only observed: they have rewards and no actions. Its second baseline gets all actions
and rewards. For OPPO, 80 random pairs of episodes are compared by their returns. Its second baseline clones the ten
episodes with the most net wins. Each variant is `tributary up` with three seeds; TRIBUTARY_PS may name the program.
"""

import argparse
import csv
import math
import os
import pathlib
import random
import subprocess
import tempfile
from typing import Any

Episode = list[dict[str, Any]]
PROGRAM = os.environ.get("TRIBUTARY_PS", str(pathlib.Path(__file__).parents[2] / "bin" / "tributary"))
CLONING = ["objective=cloning", "steps=600"]
MAHALO = ["objective=mahalo", "steps=2500", "objective.hyper={warm_start: 0, beta: 100}", "optimizer.hyper.lr=0.01", "optimizer.shadow.rate=0.05",
          "optimizer.groups=[{match: [objective.log_alpha], hyper: {lr: 0.03}}, {match: [fc*], hyper: {lr: 0.002}}]"]
VARIANTS = {"mahalo": {"cloning": CLONING, "mahalo": MAHALO, "mahalo-complete": MAHALO},
            "oppo": {"cloning": CLONING, "cloning-winners": CLONING, "oppo": ["objective=oppo", "steps=600", "objective.hyper.preferences=file"]}}


def play(number: int, draw: random.Random, poor: str) -> Episode:
    """Plays an episode of the world pendulum. The expert pumps energy and then balances; `poor` names the other controller."""
    angle, speed, moves = draw.uniform(-math.pi, math.pi), draw.uniform(-1, 1), []
    for t in range(200):
        seen, angle = (math.cos(angle), math.sin(angle), speed), math.remainder(angle, 2 * math.pi)
        if number % 3:
            action = draw.uniform(-1, 1) if poor == "random" else -0.2 * speed
        elif abs(angle) < 0.6:
            action = -5 * angle - speed
        else:
            action = speed * (15 - 15 * math.cos(angle) - speed ** 2 / 2)
        action = max(-1, min(1, max(-1, min(1, action)) + draw.gauss(0, 0.4)))
        reward = -(angle ** 2 + 0.1 * speed ** 2 + 0.004 * action ** 2)
        speed = max(-8, min(8, speed + (15 * math.sin(angle) + 6 * action) * 0.05))
        angle += 0.05 * speed
        moves.append({"episode": number, "preferred_to": "", "action": action, "reward": reward, "terminated": 0, "truncated": int(t == 199),
                      **{f"observation_{i}": x for i, x in enumerate(seen)},
                      **{f"next_observation_{i}": x for i, x in enumerate((math.cos(angle), math.sin(angle), speed))}})
    return moves


def write(path: pathlib.Path, episodes: list[Episode]) -> pathlib.Path:
    with path.open("w", newline="") as file:
        writer = csv.DictWriter(file, list(episodes[0][0]))
        writer.writeheader()
        writer.writerows(move for episode in episodes for move in episode)
    return path


def without(column: str, episodes: list[Episode]) -> list[Episode]:
    return [[{**move, column: ""} for move in episode] for episode in episodes]


def write_logs(folder: pathlib.Path, poor: str = "brakes") -> dict[str, pathlib.Path]:
    """Writes the log of each variant."""
    draw = random.Random(1)
    episodes = [play(number, draw, poor) for number in range(60)]
    acted, compared = without("reward", episodes[:40]), without("reward", episodes[:40])
    lead = [0] * 40
    for row in range(80):
        worse, better = sorted(draw.sample(range(40), 2), key=lambda i: sum(move["reward"] for move in episodes[i]))
        compared[better][row]["preferred_to"] = worse
        lead[better], lead[worse] = lead[better] + 1, lead[worse] - 1
    # Cloning ignores the rewards, but its log for a world must have them.
    logs = {"cloning": episodes[:40], "mahalo": acted + without("action", episodes[40:]), "oppo": compared,
            "mahalo-complete": episodes, "cloning-winners": [episodes[i] for i in sorted(range(40), key=lambda i: -lead[i])[:10]]}
    return {name: write(folder / f"{name}.csv", log) for name, log in logs.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("objective", choices=list(VARIANTS))
    parser.add_argument("--poor", choices=["random", "brakes"], help="the poor controller of the log")
    args = parser.parse_args()
    poor = args.poor or ("random" if args.objective == "mahalo" else "brakes")
    with tempfile.TemporaryDirectory() as folder:
        logs = write_logs(pathlib.Path(folder), poor)
        for name, own in VARIANTS[args.objective].items():
            settings = ["world=pendulum", f"world.stored={logs[name]}", *own, "ranks=1", "workers=1", "shards=1", "seed=1", "eval.every=300"]
            print(f"== {name}", flush=True)
            subprocess.run([PROGRAM, "up", "--plain", "--seeds=3", f"--dir={folder}/{name}", *(f"--set={s}" for s in settings)], check=True)


if __name__ == "__main__":
    main()
