#!/bin/sh
# A site is lost while a restore swaps the keys of a keyspace, and its standby is promoted.
# test: soak seconds=600
export story=swap
exec sh "$(dirname "$0")/standby.sh"
