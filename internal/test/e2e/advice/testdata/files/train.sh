#!/bin/sh
# A script for tributary run that needs no Python. It trains the job j.
tributary submit j.yaml "$@" && tributary worker run --job j
