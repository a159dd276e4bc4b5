#!/bin/sh
# quarantine.sh with three nodes, all of which must promise before an entry is voided.
# test: soak
QUARANTINE_NODES=3 exec sh "$(dirname "$0")/quarantine.sh"
