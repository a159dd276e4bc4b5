# A single durable node that only this machine can reach.
# `kvd --help-config` describes every key; `kvd --check-config --config FILE` checks a file.

node:
  data: /var/lib/kvd # the first start also creates node.key and client.key here

# kvctl, libkv and the other nodes
native:
  host: 127.0.0.1
  port: 7401

# Redis clients. An address other than loopback needs a password: see `kvctl passwd`.
resp:
  host: 127.0.0.1
  port: 7400

# Threads that serve partitions. The first start fixes the number for this data directory.
workers: 1
