"""Lets pytest run these tests as run.py does: with this checkout, and with a process for each module.

Tests change their process, for example its process group and the warnings that it gives only once. A single module runs
in pytest's own process, and so do all modules with --pdb or -s.
"""

import itertools
import json
import os
import subprocess
import sys
import tempfile

import pytest

from run import set_environment

set_environment()


class ReportWriter:
    """A plugin with which the process of one module passes its reports to the parent process."""

    def __init__(self, config):
        self.config = config

    def pytest_runtest_logreport(self, report):
        data = self.config.hook.pytest_report_to_serializable(config=self.config, report=report)
        with open(self.config.option.reports_to, "a") as file:
            print(json.dumps(data, default=repr), file=file)


def pytest_addoption(parser):
    parser.addoption("--reports-to", metavar="FILE", help="append each test's reports to this file, as lines of JSON")


def pytest_configure(config):
    for program in os.environ["TRIBUTARY_PS"], os.environ["TRIBUTARY_WORKER"]:
        if not os.path.exists(program):
            raise pytest.UsageError(f"the tests need the program {program}: run make build")
    if config.option.reports_to:
        config.pluginmanager.register(ReportWriter(config))


def run_module(config, items):
    """Runs tests in a new process, and returns their reports. A process that ends early counts as a failure."""
    with tempfile.NamedTemporaryFile("r", prefix="tributary-") as file:
        command = [sys.executable, "-m", "pytest", f"--reports-to={file.name}", f"--tb={config.option.tbstyle}"]
        command += [f"--maxfail={config.option.maxfail or 0}", *(item.nodeid for item in items)]
        child = subprocess.run(command, cwd=config.rootpath, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        reports = [config.hook.pytest_report_from_serializable(config=config, data=json.loads(line)) for line in file]
    for report in reports:
        if isinstance(report.longrepr, list):  # JSON has turned the tuple of a skipped test into a list.
            report.longrepr = tuple(report.longrepr)
    finished = {report.nodeid for report in reports if report.when == "teardown"}
    missing = [item for item in items if item.nodeid not in finished]
    explained = child.returncode == pytest.ExitCode.TESTS_FAILED and any(report.failed for report in reports)
    if (missing or child.returncode) and not explained:
        item = missing[0] if missing else items[-1]
        cause = f"the module's process ended with status {child.returncode}:\n{child.stdout.decode(errors='replace')}"
        reports.append(pytest.TestReport(item.nodeid, item.location, {}, "failed", cause, "call"))
    return reports


def pytest_runtestloop(session):
    config, option = session.config, session.config.option
    modules = [list(items) for _, items in itertools.groupby(session.items, lambda item: item.path)]
    collection_failed = session.testsfailed and not option.continue_on_collection_errors
    if len(modules) < 2 or collection_failed or option.collectonly or option.usepdb or option.capture == "no":
        return None  # pytest's own loop takes over.
    for items in modules:
        config.hook.pytest_runtest_logstart(nodeid=items[0].nodeid, location=items[0].location)
        for report in run_module(config, items):
            config.hook.pytest_runtest_logreport(report=report)
        if session.shouldfail:
            raise session.Failed(session.shouldfail)
    return True
