name: j
steps: 4
workers: 1
shards: 2
