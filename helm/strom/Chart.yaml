apiVersion: v2
name: strom
description: A Kafka-compatible distributed log in three tiers - controllers, brokers, gateways
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.27.0-0"
keywords: [kafka, log, streaming]
