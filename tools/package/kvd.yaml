# A single durable node that only this machine can reach.
# `kvd --help-config` describes every key; `kvd --check-config --config FILE` checks a file.

node:
  data: /var/lib/kvd # the first start also creates node.key and client.key here

# kvctl, libkv and the other nodes
native:
  # advertise: db1.example.org # serve other machines; they reach this one by that name
  # The first node of a new cluster then needs OPTIONS=--bootstrap in kvd.env, for its first start only.
  port: 7401

# Redis clients. With native.advertise they need a password: see `kvctl user add`.
resp:
  port: 7400 # Cluster clients use 7402, HTTP 7403, and Sentinel clients 7404 and 17405

# tls: {cert: /etc/kvd/cert.pem, key: /etc/kvd/key.pem}
