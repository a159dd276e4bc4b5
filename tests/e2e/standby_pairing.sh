#!/bin/sh
# Two small sites: subscribers, a spare archiver, a deleted archive, and a promotion whose primary has no archiver.
# test: seconds=400
export story=pairing nodes=1 KVD_NODE_ZONE=us
exec sh "$(dirname "$0")/standby.sh"
