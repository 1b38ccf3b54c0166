apiVersion: v2
name: starling
description: A peer-to-peer registry mirror that runs on every containerd node
type: application
version: 0.17.0
appVersion: 0.17.0
kubeVersion: ">=1.25.0-0"
