apiVersion: v2
name: kvd
description: A distributed, sharded key-value store that speaks the Redis protocol
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.34.0-0"
