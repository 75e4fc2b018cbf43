apiVersion: v2
name: coracle
description: A key-value store that speaks etcd's API, with one, three or five members
type: application
version: 0.7.0
appVersion: 0.7.0
keywords: [etcd, key-value, raft]
