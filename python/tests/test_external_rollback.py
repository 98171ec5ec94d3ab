"""A rollback of a job whose optimizer runs in the workers, and whose steps cannot be computed again."""

import concurrent.futures
import contextlib
import signal

import numpy as np

from own_optimizers import LARS, Layers, set_rates, train, weights
from test_external import WithJobs, expected


def lars(model):
    return [LARS(model.parameters())]


def other_rates_before_step_4(optimizers, step):
    set_rates(optimizers, step + 3 * (step < 4))


class Rollback(WithJobs):
    servers = 1

    @contextlib.contextmanager
    def frozen(self, opt):
        process = opt.session._worker.process
        process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            process.send_signal(signal.SIGCONT)

    def test_process_that_has_missed_it_reloads_parameters_and_state(self):
        """It returns at the step at which it left, but another process has led the job there on another path."""
        model = Layers()
        optimizers = lars(model)
        opt = self.wrap(model, optimizers, recompute=False)
        train(model, optimizers, opt, 4)
        with self.frozen(opt), concurrent.futures.ThreadPoolExecutor() as other:  # A thread has one optimizer for a job.
            self.cluster.ps("resume", self.job, "--from", "start")
            other.submit(self.run_job, lars, until=4, before_step=other_rates_before_step_4, recompute=False).result()
        got = weights(train(model, optimizers, opt))
        np.testing.assert_array_equal(got, expected(lars, before_step=other_rates_before_step_4))
