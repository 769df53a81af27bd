apiVersion: v2
name: strongroom
description: A cluster of Strongroom's software HSMs
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.27.0-0"
