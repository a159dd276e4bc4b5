#!/bin/sh
# Two sites that meet restores, lost keyspaces and partitions, and an archive that is set back or replaced.
# test: soak seconds=900
export story=mishaps
exec sh "$(dirname "$0")/standby.sh"
