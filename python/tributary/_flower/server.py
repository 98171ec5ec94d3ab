"""Runs a ServerApp as a study, with simulated nodes or real sites."""

import contextlib
import logging
from typing import Any

from ..errors import TributaryError
from . import contract
from .app import App
from .generators import Generators
from .letters import RUN_ID, SERVER_ID, Nodes, States, Terms
from .report import Report
from .study import ROUNDS_FILE, Study, opened

log = logging.getLogger("tributary")


def run_study(app: App, nodes: Nodes, flags: Any, name: str, sites: list[str] | None, seed: int | None) -> None:
    """Starts or resumes the study in `flags.dir`, and prints its digest. `seed` is None if it is to be secret."""
    contract.check_flower()
    run_config = contract.run_config(app.defaults, flags.run_config)
    wanted = {
        "name": name,
        "app": app.title,
        "code": app.code_digest(),
        "nodes": nodes.count,
        "sites": sites,
        "seed": seed or 0,
        "secret": seed is None,
        "resumable": not flags.no_resume,
        "run_config": {key: repr(value) for key, value in run_config.items()},
    }
    with opened(flags.dir, wanted) as study:

        def open_nodes(states: States) -> None:
            nodes.open(Terms(int(study.record["run"]), str(study.path), run_config, seed, states))

        was_complete = study.is_complete
        if was_complete:
            log.info("the study in %s had already finished, so the app does not run", flags.dir)
        else:
            _run(app, nodes, study, run_config, open_nodes)
        study.clean_up()
        print("digest", study.record["digest"], flush=True)
        if study.record["untold"]:
            if was_complete:
                open_nodes(States())
            study.note_untold(nodes.dismiss(study.record["untold"]))


def _run(app: App, nodes: Nodes, study: Study, run_config: dict, open_nodes: Any) -> None:
    from flwr.app import Context, RecordDict
    from flwr.serverapp import ServerApp

    from . import legacy, strategies
    from .grid import StudyGrid

    journal = study.open_journal()
    if not journal.is_empty:
        log.info(
            "resuming the study in %s: the ServerApp runs again, without the nodes, up to where it was", study.path
        )
    report = Report(study.path / ROUNDS_FILE, lambda round: study.say_growth(journal, round))
    try:
        open_nodes(journal.states)
        grid = StudyGrid(nodes, journal, report)
        strategies.follow(grid, study)
        legacy.follow(grid, study)
        contract.set_identity(RUN_ID, SERVER_ID)
        Generators(study.seed(journal))  # A seed that the app sets itself comes later, and so counts.
        server_app = app.load("serverapp", ServerApp)
        server_app(grid, Context(RUN_ID, SERVER_ID, {}, RecordDict(), dict(run_config)))
        grid.finish()
        report.end_round()
        study.finish(grid.digest.result(), report.round, report.measures, grid.has_replies)
    except BaseException:
        with contextlib.suppress(OSError, TributaryError):  # A full disk must not hide the cause.
            study.note_stop()
        raise
