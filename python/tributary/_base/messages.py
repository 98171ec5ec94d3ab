"""Rewrites the Go worker's messages in the terms of Python's arguments."""

import re

COMMANDS = (
    "broker|serve|submit|status|stop|resume|restore|delete|model|rules|explain|jobs|nodes|drain|up|run|keys|doctor"
)
# The names of arguments that set a field of the job.
ARGUMENTS = (
    (r"optimizer\.groups\[\d+\]\.(?:hyper\.)?(\w+)(?:\.norm)?", r"\1 in param_groups"),
    (r"optimizer\.groups(?:\[\d+\])?", "param_groups"),
    (r"(?:optimizer|estimate)\.hyper\.([\w.]+)", r"\1"),
    (r"optimizer\.hyper", "the set of hyper-parameters"),
    (r"optimizer\.(rule|clip)(?:\.norm)?", r"\1"),
    (r"optimizer\.schedule\.(?:rates|milestones|kind)", "schedule"),
    (r"diloco\.(\w+)", r"\1"),
    (r"embeddings\.([\w.]+?)\.(?:hyper\.(\w+)|(dim|rule|expire|init(?:\.\w+)?))", r"\2\3 of table \1"),
    (r"name", "job"),
    (r"(steps|ranks|recompute)", r"\1"),
)
LEARNER_ARGUMENTS = (
    (r"closing\.(quorum|grace)", r"\1"),
    (r"(aggregate|encoding)(?:\.rule)?", r"\1"),
    (r"(aggregate|encoding)\.(\w+)", r'\1["\2"]'),
)
# A line about a field begins with its path.
FIELD = re.compile(r"^([a-z_]+(?:\.\w+|\[\d+\])*)(?=: | is .* there and )", re.M)
SETTINGS = (
    "staleness",
    "pinned",
    "on_loss",
    "on_bad",
    "closing",
    "checkpoint",
    "encoding",
    "aggregate",
    "timeouts",
    "chunk",
    "chunks",
    "shards",
    "servers",
    "workers",
    "window",
    "memory_budget",
    "level",
    "seed",
    "optimizer",
    "estimate",
    "embedding_memory",
    "publish",
    "bundle",
)
ADVICE = {
    "with on_bad: null in the job": 'with on_bad: null in the job (settings={"on_bad": "null"})',
    "make the job with optimizer.shadow": 'make the job with optimizer.shadow (settings={"optimizer": {"shadow": …}})',
    ", or make the state smaller": ' (settings={"memory_budget": …}), or make the state smaller',
}


def _argument(path: str, learner: bool) -> str:
    for pattern, name in (*ARGUMENTS, *(LEARNER_ARGUMENTS if learner else ())):
        match = re.fullmatch(pattern, path)
        if match:
            return match.expand(name)
    parts = path.split(".")
    return "settings" + "".join(f'["{part}"]' for part in parts) if parts[0] in SETTINGS else path


def in_python_terms(text: str, learner: bool = False, job_fields: bool = False) -> str:
    """Returns the message with arguments in place of flags and job fields, and `tributary` in place of `ps`.

    `learner` says that the caller is DiLoCo with fragments, which has more arguments. `job_fields` says that the
    caller's keywords are the job's fields, which then keep their names.
    """
    text = re.sub(rf"(?<![\w./-])ps ({COMMANDS})\b", r"tributary \1", text)
    # Flags that follow a command belong to it.
    text = re.sub(
        r"(tributary [^;,\n]*)|(?<![^\s(])--(nats|join|token|creds|ca)(?![\w-])", lambda m: m[1] or f"{m[2]}=", text
    )
    if job_fields:
        return text.replace("or replace it", "or pass replace=True")
    text = re.sub(
        r"(--set embedding_memory=(\w+)`).*", r'\1, or start the script with settings={"embedding_memory": "\2"}', text
    )
    for advice, longer in ADVICE.items():
        text = text.replace(advice, longer)
    return FIELD.sub(lambda m: _argument(m[1], learner), text)
