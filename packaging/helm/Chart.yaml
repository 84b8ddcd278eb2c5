apiVersion: v2
name: jangbu
description: A distributed commit log compatible with the Kafka protocol
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.28.0-0"
keywords: [kafka, log, streaming]
