"""Runs tests of the Python package with the programs in bin/, and reports their CPU time.

    python3 python/tests/run.py [-j 2] [-k PATTERN] [test_wrap test_run.Local ...]

Importing torch takes seconds, so this process imports it once and forks a process for each name. No module sees what
another has changed. Tests marked with `cluster.long` run only with TRIBUTARY_LONG=1, and TRIBUTARY_SOAK=1 adds many
draws. A class whose tests mostly wait and share nothing sets `side_by_side = True`; each of them then gets a process.
A test that exceeds --timeout ends its process, which prints the stacks of its threads.
"""

import argparse
import atexit
import compileall
import contextlib
import faulthandler
import functools
import gc
import importlib
import json
import os
import pathlib
import re
import resource
import signal
import sys
import tempfile
import time
import traceback
import unittest

from startup import steady_torch  # noqa: F401

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
# The slow imports of a test module that mentions the key. The first optimizer imports torch._dynamo.
SLOW_IMPORTS = {
    "torch": ["torch", "torch._dynamo"],
    "transformers|import groups|from groups": ["transformers.models.llama.modeling_llama", "torch.distributed.fsdp"],
}


def set_environment():
    """Makes this process and its children use this checkout, and one thread each for arithmetic."""
    for variable, program in ("TRIBUTARY_PS", "ps"), ("TRIBUTARY_WORKER", "worker"):
        os.environ[variable] = os.path.abspath(os.environ.get(variable) or ROOT / "bin" / program)
    os.environ["PYTHONPATH"] = os.pathsep.join([str(HERE.parent), str(HERE), str(HERE / "startup")])
    os.environ["OMP_NUM_THREADS"] = "1"
    os.environ["TRIBUTARY_STRICT_CHECKS"] = "1"
    sys.path.insert(0, str(HERE.parent))


def preload(names):
    """Imports what several of the named tests would each import."""
    files = [HERE / f"{name.split('.')[0]}.py" for name in names]
    sources = [file.read_text() for file in files if file.exists()]
    gc.disable()
    for pattern, modules in SLOW_IMPORTS.items():
        if sum(bool(re.search(pattern, source)) for source in sources) > 1:
            with contextlib.suppress(ImportError):
                for module in modules:
                    importlib.import_module(module)
    gc.freeze()  # Otherwise every collection in a forked process would visit, and copy, all these objects.
    gc.enable()


def cpu_seconds():
    """Returns the CPU time of this process and of its children that have ended."""
    return sum(sum(resource.getrusage(who)[:2]) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))


def end_after(seconds):
    """Makes this process print its stacks and end after some seconds, even if it hangs in native code."""
    faulthandler.unregister(signal.SIGALRM)  # An earlier test may have replaced the handler.
    faulthandler.register(signal.SIGALRM, 2, chain=True)
    signal.alarm(seconds)


class TimedResult(unittest.TextTestResult):
    """A result that also limits the time of each test, and records its CPU time."""

    def __init__(self, *args, timeout, **options):
        super().__init__(*args, **options)
        self.costs = {}
        self.timeout = timeout

    def startTest(self, test):
        end_after(self.timeout)
        self.costs[test.id()] = -cpu_seconds()
        super().startTest(test)

    def stopTest(self, test):
        super().stopTest(test)
        if test.id() in self.costs:
            self.costs[test.id()] += cpu_seconds()


def each_test(suite):
    """Yields the tests of a nested suite."""
    for test in suite:
        yield from each_test(test) if isinstance(test, unittest.TestSuite) else [test]


def gets_own_process(test):
    """Returns whether a test may run beside the others of its module, and is not skipped."""
    if not getattr(test, "side_by_side", False):
        return False
    return not any(getattr(part, "__unittest_skip__", False) for part in (test, getattr(test, test._testMethodName)))


def depends_on_tier(test):
    """Returns whether a test is long, or belongs to a module that chooses its cases by the tier."""
    module = sys.modules[type(test).__module__]
    if hasattr(module, "LONG") or module is unittest.loader:  # The latter reports a failed import.
        return True
    return any(getattr(part, "is_long", False) for part in (test, getattr(test, test._testMethodName)))


def select_tests(name, options):
    """Returns the suite that this process runs, and the names of the tests that it leaves to further processes."""
    loader = unittest.TestLoader()
    loader.testNamePatterns = [f"*{pattern}*" for pattern in options.patterns] or None
    tests = list(each_test(loader.loadTestsFromName(name)))
    if options.only_long:
        tests = list(filter(depends_on_tier, tests))
    deferred = [test.id() for test in tests if len(tests) > 1 and gets_own_process(test)]
    return unittest.TestSuite(test for test in tests if test.id() not in deferred), deferred


def run_tests(name, options, report):
    """Runs the tests of one name in this process, writes the report, and returns the exit status."""
    end_after(options.timeout)
    suite, deferred = select_tests(name, options)
    timed = functools.partial(TimedResult, timeout=options.timeout)
    result = unittest.TextTestRunner(verbosity=2, resultclass=timed, warnings="default").run(suite)
    skipped = [reason for _, reason in result.skipped]
    report.write_text(json.dumps({"costs": result.costs, "skipped": skipped, "deferred": deferred}))
    return 0 if result.wasSuccessful() else 1


def start(name, options, folder):
    """Forks a process for the tests of one name, and returns its id. Its output and report go into the folder."""
    sys.stdout.flush()
    if pid := os.fork():
        return pid
    status = 1
    try:
        atexit._clear()
        os.environ["TEST_PROCESS"] = str(os.getpid())
        with open(folder / f"{name}.log", "a") as log:
            os.dup2(log.fileno(), 1)
            os.dup2(log.fileno(), 2)
        status = run_tests(name, options, folder / f"{name}.json")
        atexit._run_exitfuncs()
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        os._exit(status)


def kill_children_of(pid):
    """Kills the programs that a test's process has left behind. It finds them only on Linux."""
    for file in pathlib.Path("/proc").glob("[0-9]*/environ"):
        with contextlib.suppress(OSError):
            if f"TEST_PROCESS={pid}".encode() in file.read_bytes().split(b"\0"):
                os.kill(int(file.parent.name), signal.SIGKILL)


def run_all(names, options, folder):
    """Yields the name, success, report, CPU time and elapsed time of each process as it ends."""
    waiting, running = list(names), {}
    while waiting or running:
        while waiting and len(running) < options.jobs:
            name = waiting.pop(0)
            running[start(name, options, folder)] = name, time.monotonic()
        pid, status, usage = os.wait4(-1, 0)
        if pid not in running:
            continue
        name, began = running.pop(pid)
        if os.waitstatus_to_exitcode(status) == -signal.SIGALRM:
            kill_children_of(pid)
            with open(folder / f"{name}.log", "a") as log:
                print(f"FAIL: {name} (a test took over {options.timeout} s; its stacks are above)", file=log)
        file = folder / f"{name}.json"
        passed = status == 0 and file.exists()  # A test may have ended the process before the others ran.
        report = json.loads(file.read_text()) if file.exists() else {"costs": {}, "skipped": [], "deferred": []}
        for i, test in enumerate(report["deferred"]):
            waiting.insert(3 * i, test)  # The modules in between use the processors while these tests wait.
        yield name, passed, report, usage.ru_utime + usage.ru_stime, time.monotonic() - began


def default_timeout():
    """Returns the seconds that one test of the chosen tier may take, or 0 for no limit."""
    if os.environ.get("TRIBUTARY_SOAK") == "1":
        return 0
    return 1800 if os.environ.get("TRIBUTARY_LONG") == "1" else 900


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", help="modules, classes or tests; the default is all modules")
    parser.add_argument("-j", dest="jobs", type=int, default=1, help="how many processes run at a time")
    parser.add_argument("-k", dest="patterns", action="append", default=[], help="run tests whose name contains this")
    parser.add_argument("-v", dest="verbose", action="store_true", help="also print the output of tests that pass")
    parser.add_argument("--only-long", action="store_true", help="leave out tests that are the same in the short tier")
    parser.add_argument("--costs", type=int, default=10, help="how many of the most expensive tests to list")
    parser.add_argument("--timeout", type=int, default=default_timeout(), help="seconds for one test; 0 means no limit")
    return parser.parse_args()


def main():
    options = parse_arguments()
    names = options.names or sorted(file.stem for file in HERE.glob("test_*.py"))
    set_environment()
    # With PYTHONDONTWRITEBYTECODE, every script that a test starts would otherwise compile the package again.
    compileall.compile_dir(HERE.parent / "tributary", quiet=2)
    preload(names)
    costs, failed = {}, []
    with tempfile.TemporaryDirectory(prefix="tributary-tests-") as path:
        folder = pathlib.Path(path)
        for name, passed, report, seconds, elapsed in run_all(names, options, folder):
            costs.update(report["costs"])
            if options.verbose or not passed:
                print((folder / f"{name}.log").read_text(errors="replace"))
            result = "ok" if passed else "FAIL"
            print(f"{result:4} {name}: {len(report['costs'])} tests, {elapsed:.0f} s, {seconds:.1f} s of CPU")
            for reason in sorted(set(report["skipped"])):
                print(f"     {report['skipped'].count(reason)} skipped: {reason}")
            if not passed:
                failed.append(name)
    for test in sorted(costs, key=costs.get, reverse=True)[:options.costs]:
        print(f"{costs[test]:7.1f} s of CPU  {test}")
    if failed:
        sys.exit(f"FAIL: {' '.join(failed)}")
    if not costs:
        sys.exit("FAIL: no test ran")


if __name__ == "__main__":
    main()
