"""Stands for the interpreter, so that a run does not import the frameworks for seconds in each process.

`warm.py --serve SOCKET` imports them once, and forks a script for each connection. `warm.py SOCKET SCRIPT` connects,
passes signals to its script, and ends as that does. The scripts share a hash seed, so they do not test bitwise equality.
"""

import json
import os
import signal
import socket
import sys
import time

MODULES = ("torch._dynamo", "transformers.trainer_seq2seq", "pytorch_lightning", "rich.progress")


def serve(path):
    """Forks scripts until the standard input ends."""
    import gc
    import importlib
    import select

    gc.disable()
    for module in MODULES:
        importlib.import_module(module)
    gc.freeze()
    gc.enable()
    children = []
    with socket.create_server(path, family=socket.AF_UNIX) as listener:
        print("ready", flush=True)
        while sys.stdin not in select.select([listener, sys.stdin], [], [])[0]:
            with listener.accept()[0] as link:
                children.append(os.fork())
                if not children[-1]:
                    listener.close()
                    supervise(link)
            children = [pid for pid in children if not os.waitpid(pid, os.WNOHANG)[0]]
    for pid in children:  # Their CPU time then counts as the test's.
        os.waitpid(pid, 0)


def supervise(link):
    """Runs one script in a child, which is killed if the link ends."""
    import contextlib
    import threading

    def relay():
        with contextlib.suppress(OSError):
            while number := link.recv(1):
                os.kill(pid, number[0])
        with contextlib.suppress(OSError):
            os.kill(pid, signal.SIGKILL)

    message, files, *_ = socket.recv_fds(link, 1 << 20, 3)
    pid = os.fork()
    if not pid:
        link.close()
        run_script(files, *json.loads(message))
    for file in files:
        os.close(file)
    threading.Thread(target=relay, daemon=True).start()
    _, status = os.waitpid(pid, 0)
    with contextlib.suppress(OSError):
        link.send(b"%d" % os.waitstatus_to_exitcode(status))
    os._exit(0)


def run_script(files, argv, env, folder):
    import atexit
    import runpy
    import threading

    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(env)
    sys.argv = argv
    # Lightning reads the rank when it is imported.
    sys.modules["lightning_fabric.utilities.rank_zero"].rank_zero_only.rank = int(env.get("RANK", 0))
    signal.signal(signal.SIGINT, signal.default_int_handler)
    status = 0
    try:
        try:
            runpy.run_path(argv[0], run_name="__main__")
        except SystemExit:
            raise
        except BaseException:
            status = 1
            sys.last_type = sys.exc_info()[0]
            sys.excepthook(*sys.exc_info())
    except SystemExit as e:
        status = e.code if isinstance(e.code, int) else int(e.code is not None)
    threading._shutdown()
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(status)


def stay_away():
    """Delays the first restarted process until another process has finished the script."""
    with open("draw.json") as file:
        failure = json.load(file)["failure"]
    if failure and failure[0] == "stay away" and not os.path.exists("away"):
        open("away", "w").close()
        while not os.path.exists("finished"):
            time.sleep(0.02)


def connect(path, argv):
    if "TRIBUTARY_RUN_RESTARTED" in os.environ:
        stay_away()
    link = socket.socket(socket.AF_UNIX)
    link.connect(path)
    socket.send_fds(link, [json.dumps([argv, dict(os.environ), os.getcwd()]).encode()], [0, 1, 2])
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGUSR1:
        signal.signal(number, lambda n, _: link.send(bytes([n])))
    status = int(link.recv(20) or -signal.SIGKILL)
    if status < 0:
        if status != -signal.SIGKILL:
            signal.signal(-status, signal.SIG_DFL)
        os.kill(os.getpid(), -status)
    sys.exit(status)


if __name__ == "__main__":
    if sys.argv[1] == "--serve":
        serve(sys.argv[2])
    else:
        connect(sys.argv[1], sys.argv[2:])
