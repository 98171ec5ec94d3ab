"""Observes what the user's code does with its variables. No check calls that code, or changes a result.

A check that has observed a fault raises `Invalid`: `frozen`, `replaced_seeds`, `unchanged`, and for nodes
`lost_optimizers`. The others guess, so each of these mistakes gets one warning, which has the remedy:

* `fit` changes an optimizer, a scheduler, an array or a module that `make_client` has built, or keeps a second copy of
  the trained model as in MOON. The next call of a simulation lacks that change, unlike at a site (`lost_state`).
* Under `processes=` or `executor=`, `fit` changes an array, a number or a random generator of which each process has a
  copy (`examiner`), or a hook or `evaluate=` changes a variable that the clients use (`hook_watch`).
* The clients' `evaluate` is never called although nothing else evaluates, or it reads a key that `configure` has set
  only for `fit` (`evaluation`).

Other modules warn if `configure` sets `seed`, which sites replace, and if the sum rounds away over 1 % of an array of a
`NumPyClient` in one of a process's first four updates.

The checks of variables compare fingerprints, which cover about 1,000 elements of each array. A process examines the
first four calls of `fit` of the first two clients that it serves, and the script examines the hooks of its first round.
Of a long list or dict, they read the first 16 arrays or objects, and the entry at the client's number.
python/benchmarks/bench_checks.py measures their cost.

Changes of these get no warning: the model, copies of the received arrays, gradients, integer buffers, caches, and
whatever is inside a library's object, such as a loader's generator. A client that uses `client_state()` is exempt from
the check for lost state, and its integers from the check for copies. A client that loads an array from its own file
inside `fit` gets a warning although it loses nothing.
"""
