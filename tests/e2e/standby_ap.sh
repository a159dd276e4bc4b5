#!/bin/sh
# A standby keeps its AP keys through restores at the primary, switchovers and a promotion.
# test: soak seconds=600
export story=ap_keys
exec sh "$(dirname "$0")/standby.sh"
